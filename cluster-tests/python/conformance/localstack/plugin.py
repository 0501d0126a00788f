"""A pytest plugin with the fixtures that the tests ask for. S3 is Ashlar; all other services are stand-ins."""

import pathlib
import types
import uuid

import pytest
import services
from localstack_snapshot.snapshots import SnapshotSession

REGION = "us-east-1"


def unique(kind):
    return f"{kind}-{uuid.uuid4().hex[:8]}"


@pytest.fixture
def _snapshot_session(request):
    file = str(request.path.with_suffix(""))
    return SnapshotSession(base_file_path=file, scope_key=request.node.nodeid, verify=True)


@pytest.fixture
def account_id():
    return services.ACCOUNT


@pytest.fixture
def region_name():
    return REGION


@pytest.fixture
def secondary_region_name():
    return "eu-west-1"


@pytest.fixture
def aws_client_factory(store, receiver):
    def clients(region_name=REGION, config=None):
        dynamodb = services.DynamoDb()
        return types.SimpleNamespace(
            s3=store.client(store.user, region_name, config),
            sqs=services.Sqs(receiver, region_name),
            sns=services.Sns(receiver, region_name),
            dynamodb=dynamodb,
            lambda_=services.Lambda(receiver, region_name, dynamodb),
            iam=types.SimpleNamespace(
                meta=types.SimpleNamespace(region_name=region_name), attach_role_policy=lambda **_: None
            ),
        )

    return clients


@pytest.fixture
def aws_client(aws_client_factory):
    return aws_client_factory()


@pytest.fixture
def cleanups():
    """Nothing is cleaned up: each test has its own clients, and the store is deleted after the run."""
    return []


@pytest.fixture
def s3_create_bucket_with_client(store):
    return lambda s3_client, **arguments: store.create_bucket(s3_client.meta.region_name, **arguments)


@pytest.fixture
def s3_create_bucket(store):
    return lambda **arguments: store.create_bucket(REGION, **arguments)


@pytest.fixture
def s3_bucket(s3_create_bucket):
    name = unique("bucket")
    s3_create_bucket(Bucket=name)
    return name


@pytest.fixture
def sqs_create_queue(aws_client):
    return lambda QueueName=None: aws_client.sqs.create_queue(QueueName or unique("queue"))["QueueUrl"]


@pytest.fixture
def sns_create_topic(aws_client):
    return lambda: aws_client.sns.create_topic(unique("topic"))


@pytest.fixture
def sns_create_sqs_subscription(aws_client):
    return lambda topic, queue: aws_client.sns.subscribe(topic, aws_client.sqs.queues[queue])


@pytest.fixture
def create_role():
    return lambda RoleName, **_: {"Role": {"Arn": f"arn:aws:iam::{services.ACCOUNT}:role/{RoleName}"}}


@pytest.fixture
def create_lambda_function(aws_client):
    def create(handler_file, func_name, **_):
        arn = aws_client.lambda_.create(func_name, pathlib.Path(handler_file).resolve())
        return {"CreateFunctionResponse": {"FunctionArn": arn}}

    return create


@pytest.fixture
def dynamodb_create_table(aws_client):
    return lambda table_name, **_: aws_client.dynamodb.tables.setdefault(table_name, [])


@pytest.fixture
def events_create_rule():
    """EventBridge has no stand-in, because Ashlar refuses the configuration before a test gets this far."""


@pytest.fixture
def sqs_get_queue_arn(aws_client):
    return lambda queue: aws_client.sqs.queues[queue].arn
