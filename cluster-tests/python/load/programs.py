"""Settings with which clients find a store and otherwise keep their defaults."""

import os

from harness import s3


def default_client(store):
    """boto3 with its default retries."""
    return store.s3(config=None)


def environment(store):
    # The user's AWS settings are for another store, and rclone does not start with some of them.
    return {
        **{name: value for name, value in os.environ.items() if not name.startswith("AWS_")},
        **s3.environment(s3.ROOT_KEYS),
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_ENDPOINT_URL": store.url(),
        "S3_ENDPOINT_URL": store.url(),
        "RCLONE_CONFIG_STORE_TYPE": "s3",
        "RCLONE_CONFIG_STORE_PROVIDER": "Other",
        "RCLONE_CONFIG_STORE_ENV_AUTH": "true",
        "RCLONE_CONFIG_STORE_ENDPOINT": store.url(),
    }
