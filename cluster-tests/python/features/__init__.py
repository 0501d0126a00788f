"""Events, replication, import, websites, split buckets and extensions of S3."""
