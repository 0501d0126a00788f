"""The S3 clients that docs/s3-clients.md lists as tested."""
