"""The tests that are expected not to pass.

Each has its reason and every way in which it fails: an exception with its line in the test's file, or the path of a
field that differs from the snapshot. Any other difference in the same test is unexpected.
"""

RESOURCE = "errors have the element Resource, which AWS omits"
UNKNOWN_TARGET = f"an unknown target is refused even with SkipDestinationValidation; {RESOURCE}"
EVENTBRIDGE = ("EventBridge is not implemented", ["NotImplemented in line 21"])


def resource(*snapshots):
    return [f"{snapshot}/Error/Resource" for snapshot in snapshots]


FAILURES = {
    "website/test_validate_website_configuration": (
        RESOURCE,
        resource(*(f"invalid-website-conf-{index}" for index in range(8))),
    ),
    "website/test_crud_website_configuration": (RESOURCE, resource("get-no-such-website-config")),
    "sqs/test_delete_objects": ("deleting a key that does not exist causes no event", ["AssertionError in line 332"]),
    "sqs/test_xray_header": ("the X-Ray trace header of a request is not passed on", ["AssertionError in line 622"]),
    "sqs/test_invalid_sqs_arn": (
        UNKNOWN_TARGET,
        ["InvalidArgument in line 874", *resource("invalid_not_skip", "invalid_skip", "queue-does-not-exist")],
    ),
    "sqs/test_multiple_invalid_sqs_arns": (
        RESOURCE,
        resource("two-queue-arns-invalid", "one-queue-invalid-one-not-existent", "multiple-queues-do-not-exist"),
    ),
    "sns/test_bucket_not_exist": (RESOURCE, resource("bucket_not_exists")),
    "sns/test_invalid_topic_arn": (
        UNKNOWN_TARGET,
        ["InvalidArgument in line 291", *resource("invalid_not_skip", "invalid_skip")],
    ),
    "lambda/test_invalid_lambda_arn": (
        f"{UNKNOWN_TARGET}; an unknown function is reported as missing, where AWS reports a missing permission",
        [
            "InvalidArgument in line 246",
            *resource("invalid_not_skip", "invalid_skip", "lambda-does-not-exist"),
            "lambda-does-not-exist/Error/ArgumentName1",
            "lambda-does-not-exist/Error/ArgumentValue1",
        ],
    ),
    "eventbridge/test_object_created_put": EVENTBRIDGE,
    "eventbridge/test_object_put_acl": EVENTBRIDGE,
    "eventbridge/test_restore_object": EVENTBRIDGE,
    "eventbridge/test_object_created_put_in_different_region": EVENTBRIDGE,
    "eventbridge/test_object_created_put_versioned": EVENTBRIDGE,
}
