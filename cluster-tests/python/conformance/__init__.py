"""ceph/s3-tests, and the figures that the manual gives for it."""
