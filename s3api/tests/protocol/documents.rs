//! What a document says is done or refused: no element of a request is dropped in silence.

mod changes;

use crate::{
    access::policy,
    client::{Client, Reply},
    multipart,
};
use changes::{Change, Node};
use http::Method;

async fn send(client: &Client, method: Method, target: &str, document: &str) -> Reply {
    client.ask(method, target).document(document).send().await
}

/// The document's error, as reported to the client.
fn refusal(reply: &Reply) -> (u16, String, String) {
    let status = reply.status.as_u16();
    if reply.body.is_empty() {
        return (status, String::new(), String::new());
    }
    (status, reply.code(), reply.xml().child_text("Message").unwrap_or_default().to_owned())
}

fn malformed(message: &str) -> (u16, String, String) {
    (400, "MalformedXML".to_owned(), message.to_owned())
}

#[tokio::test]
async fn a_misspelt_element_is_named_and_changes_nothing() {
    let client = Client::with_bucket().await;
    client.enable_versioning("Enabled").await;
    let old = client.put_object("/bucket/key", "old").await;
    client.put_object("/bucket/key", "new").await;
    let before = client.backend.snapshot();
    let delete = format!(
        "<Delete><Object><Key>key</Key><VersionID>{}</VersionID></Object></Delete>",
        old.header("x-amz-version-id")
    );
    let (mut told, mut expected) = (Vec::new(), Vec::new());
    for (method, target, document, message) in [
        (
            Method::POST,
            "/bucket?delete",
            delete.as_str(),
            "Object has no element VersionID; VersionId was probably meant.",
        ),
        (
            Method::PUT,
            "/bucket?lifecycle",
            "<LifecycleConfiguration><Rule><Filter><Prefx>logs/</Prefx></Filter><Status>Enabled</Status>\
             <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>",
            "Filter has no element Prefx; Prefix was probably meant.",
        ),
        (
            Method::PUT,
            "/bucket?publicAccessBlock",
            "<PublicAccessBlockConfiguration><BlockPublicAcl>true</BlockPublicAcl></PublicAccessBlockConfiguration>",
            "PublicAccessBlockConfiguration has no element BlockPublicAcl; BlockPublicAcls was probably meant.",
        ),
    ] {
        told.push(refusal(&send(&client, method, target, document).await));
        expected.push(malformed(message));
    }
    assert_eq!(told, expected);
    assert_eq!(client.backend.snapshot(), before);
}

#[tokio::test]
async fn a_new_bucket_has_the_tags_that_its_document_says() {
    let client = Client::new();
    let document = |value: &str| {
        format!(
            "<CreateBucketConfiguration><LocationConstraint>eu-west-1</LocationConstraint>\
             <Tags><Tag><Key>team</Key><Value>{value}</Value></Tag></Tags></CreateBucketConfiguration>"
        )
    };
    let create = async |document: &str| send(&client, Method::PUT, "/bucket", document).await;
    let bad = create(&document("a").replace("team", "")).await;
    assert_eq!((bad.status.as_u16(), bad.code()), (400, "InvalidTag".to_owned()));
    assert_eq!(client.head("/bucket").send().await.status, 404);
    for _ in 0..2 {
        assert_eq!(create(&document("a")).await.status, 200, "again, as after a lost answer");
    }
    assert!(client.get("/bucket?tagging").ok().await.text().contains("<Key>team</Key><Value>a</Value>"));
    for other in [document("b"), document("a").replace("eu-west", "eu-north")] {
        let refused = create(&other).await;
        assert_eq!((refused.status.as_u16(), refused.code()), (409, "BucketAlreadyOwnedByYou".to_owned()));
    }
    client.put("/bucket").ok().await;

    for (actions, status) in [(r#""s3:CreateBucket""#, 403), (r#""s3:CreateBucket","s3:TagResource""#, 200)] {
        let statement = format!(r#"{{"Effect":"Allow","Action":[{actions}],"Resource":"*"}}"#);
        client.backend.set_policy(&policy(&[statement]));
        assert_eq!(send(&client, Method::PUT, "/other", &document("a")).await.status, status, "{actions}");
    }
}

/// Good documents, with words in capitals for what only a running store knows.
const GOOD: &[(&str, Method, &str, &str)] = &[
    (
        "CreateBucket",
        Method::PUT,
        "/new-bucket",
        "<CreateBucketConfiguration><LocationConstraint>eu-west-1</LocationConstraint>\
         <Location><Name>a</Name><Type>AvailabilityZone</Type></Location>\
         <Bucket><DataRedundancy>SingleAvailabilityZone</DataRedundancy><Type>Directory</Type></Bucket>\
         <Tags><Tag><Key>k</Key><Value>v</Value></Tag></Tags></CreateBucketConfiguration>",
    ),
    (
        "DeleteObjects",
        Method::POST,
        "/bucket?delete",
        "<Delete><Object><Key>key</Key><VersionId>VERSION</VersionId></Object><Quiet>false</Quiet></Delete>",
    ),
    (
        "PutBucketVersioning",
        Method::PUT,
        "/bucket?versioning",
        "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>",
    ),
    ("PutBucketAcl", Method::PUT, "/bucket?acl", ACL),
    ("PutObjectAcl", Method::PUT, "/bucket/key?acl", ACL),
    (
        "PutPublicAccessBlock",
        Method::PUT,
        "/bucket?publicAccessBlock",
        "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls>\
         <RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>",
    ),
    (
        "PutBucketOwnershipControls",
        Method::PUT,
        "/bucket?ownershipControls",
        "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerPreferred</ObjectOwnership></Rule></OwnershipControls>",
    ),
    (
        "PutBucketCors",
        Method::PUT,
        "/bucket?cors",
        "<CORSConfiguration><CORSRule><ID>a</ID><AllowedOrigin>http://a.example</AllowedOrigin>\
         <AllowedMethod>GET</AllowedMethod><AllowedHeader>x-a</AllowedHeader><ExposeHeader>ETag</ExposeHeader>\
         <MaxAgeSeconds>9</MaxAgeSeconds></CORSRule></CORSConfiguration>",
    ),
    ("PutBucketTagging", Method::PUT, "/bucket?tagging", TAGS),
    ("PutObjectTagging", Method::PUT, "/bucket/key?tagging", TAGS),
    (
        "PutBucketLifecycleConfiguration",
        Method::PUT,
        "/bucket?lifecycle",
        "<LifecycleConfiguration>\
         <Rule><ID>a</ID><Filter><And><Prefix>a</Prefix><Tag><Key>k</Key><Value>v</Value></Tag>\
         <ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter><Status>Enabled</Status>\
         <Expiration><Days>9</Days></Expiration>\
         <Transition><Days>1</Days><StorageClass>GLACIER</StorageClass></Transition></Rule>\
         <Rule><ID>b</ID><Filter><Prefix>b</Prefix></Filter><Status>Enabled</Status>\
         <NoncurrentVersionExpiration><NoncurrentDays>9</NoncurrentDays></NoncurrentVersionExpiration>\
         <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation>\
         </AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>",
    ),
    (
        "PutBucketRequestPayment",
        Method::PUT,
        "/bucket?requestPayment",
        "<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>",
    ),
    (
        "PutBucketNotificationConfiguration",
        Method::PUT,
        "/bucket?notification",
        "<NotificationConfiguration></NotificationConfiguration>",
    ),
    ("PutBucketLogging", Method::PUT, "/bucket?logging", "<BucketLoggingStatus></BucketLoggingStatus>"),
    (
        "PutBucketAccelerateConfiguration",
        Method::PUT,
        "/bucket?accelerate",
        "<AccelerateConfiguration><Status>Suspended</Status></AccelerateConfiguration>",
    ),
    (
        "PutBucketEncryption",
        Method::PUT,
        "/bucket?encryption",
        "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256\
         </SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>",
    ),
    (
        "PutObjectLockConfiguration",
        Method::PUT,
        "/locked?object-lock",
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
         <Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>",
    ),
    (
        "PutObjectRetention",
        Method::PUT,
        "/locked/key?retention",
        "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2030-01-01T00:00:00Z</RetainUntilDate></Retention>",
    ),
    (
        "PutObjectLegalHold",
        Method::PUT,
        "/locked/key?legal-hold",
        "<LegalHold><Status>ON</Status></LegalHold>",
    ),
    (
        "CompleteMultipartUpload",
        Method::POST,
        "/bucket/large?uploadId=UPLOAD",
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>ETAG</ETag></Part></CompleteMultipartUpload>",
    ),
];

const ACL: &str = "<AccessControlPolicy><Owner><ID>main</ID><DisplayName>a</DisplayName></Owner><AccessControlList>\
    <Grant><Grantee><ID>other</ID></Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>";
const TAGS: &str = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>";

/// Elements that change nothing, whatever they say; and a part that is named twice is one part.
const IDLE: [&str; 7] = ["DisplayName", "Location", "Bucket", "Name", "Type", "DataRedundancy", "Part"];

/// A store that has something of all that documents are about.
struct World {
    client: Client,
    known: [(&'static str, String); 3],
}

impl World {
    async fn new() -> Self {
        let client = Client::with_bucket().await;
        client.put("/bucket?ownershipControls").body(OWNERSHIP).ok().await;
        client.enable_versioning("Enabled").await;
        let old = client.put_object("/bucket/key", "old").await.header("x-amz-version-id").to_owned();
        client.put_object("/bucket/key", "new").await;
        client.put("/locked").header("x-amz-bucket-object-lock-enabled", "true").ok().await;
        client.put_object("/locked/key", "x").await;
        let upload = multipart::create(&client, "large").await;
        let part = multipart::part(&client, "large", &upload, 1, "part").await;
        Self { client, known: [("VERSION", old), ("UPLOAD", upload), ("ETAG", part.replace('"', ""))] }
    }

    /// What a document does, with what is answered; `None` if it is refused.
    async fn effect(&self, method: &Method, target: &str, document: &Node) -> Option<String> {
        let known =
            |text: String| self.known.iter().fold(text, |text, (word, value)| text.replace(word, value));
        let before = self.client.backend.snapshot();
        let reply =
            send(&self.client, method.clone(), &known(target.to_owned()), &known(document.to_string())).await;
        let after = self.client.backend.snapshot();
        if reply.status.is_success() {
            return Some(format!("{} {after}", reply.text()));
        }
        assert_eq!(before, after, "refused, and yet done: {document}");
        None
    }
}

const OWNERSHIP: &str =
    "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";

/// Every document that differs in one element is refused, or does something else than it would without that element.
#[tokio::test]
async fn no_element_is_taken_as_if_it_were_not_there() {
    let mut world = World::new().await;
    let mut dropped = Vec::new();
    for (operation, method, target, good) in GOOD {
        let good = Node::parse(good);
        assert!(world.effect(method, target, &good).await.is_some(), "{good}");
        world = World::new().await;
        for Change { element, with, without } in good.changes(&names(operation)) {
            let Some(effect) = world.effect(method, target, &with).await else { continue };
            let other = World::new().await.effect(method, target, &without).await;
            if other == Some(effect) && !IDLE.contains(&element.as_str()) {
                dropped.push(format!("{element} of {with}"));
            }
            world = World::new().await;
        }
    }
    assert!(
        dropped.is_empty(),
        "{} elements, such as {:#?}",
        dropped.len(),
        &dropped[..dropped.len().min(9)]
    );
}

/// Of all elements that S3 has in the operation's document.
fn names(operation: &str) -> Vec<&'static str> {
    let lines =
        include_str!("../reference/elements.tsv").lines().map(|line| line.split('\t').collect::<Vec<_>>());
    let paths = lines.filter(|line| line[0] == operation).map(|line| line[1]);
    paths.map(|path| path.rsplit('/').next().unwrap()).collect()
}

/// As their serializers write them, whatever S3 has and they leave out.
#[tokio::test]
async fn documents_of_known_clients_are_taken() {
    let world = World::new().await;
    for (client, method, target, document) in [
        (
            "boto3",
            Method::PUT,
            "/bucket?lifecycle",
            "<LifecycleConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Rule><ID>x</ID><Filter><And>\
             <Prefix>p</Prefix><Tag><Key>a</Key><Value>b</Value></Tag><Tag><Key>c</Key><Value>d</Value></Tag></And>\
             </Filter><Status>Enabled</Status><Expiration><Days>2</Days></Expiration><Transition><Days>1</Days>\
             <StorageClass>GLACIER</StorageClass></Transition></Rule><Rule><Filter /><Status>Enabled</Status>\
             <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>\
             </LifecycleConfiguration>",
        ),
        (
            "boto3",
            Method::PUT,
            "/bucket?versioning",
            "<VersioningConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Status>Enabled</Status>\
             <MfaDelete>Disabled</MfaDelete></VersioningConfiguration>",
        ),
        (
            "minio-go",
            Method::PUT,
            "/bucket?lifecycle",
            "<LifecycleConfiguration><Rule><Expiration><Days>1</Days></Expiration><ID>x</ID><Filter><Prefix></Prefix>\
             </Filter><Status>Enabled</Status></Rule></LifecycleConfiguration>",
        ),
        (
            "AWS SDK for Java",
            Method::PUT,
            "/bucket?acl",
            "<AccessControlPolicy xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Owner><ID>main</ID>\
             <DisplayName>Main</DisplayName></Owner><AccessControlList><Grant><Grantee \
             xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type=\"CanonicalUser\"><ID>other</ID>\
             <DisplayName>Other</DisplayName></Grantee><Permission>READ</Permission></Grant></AccessControlList>\
             </AccessControlPolicy>",
        ),
        (
            "s3cmd",
            Method::PUT,
            "/bucket?lifecycle",
            "<LifecycleConfiguration>  <Rule>    <Filter>      <Prefix>a</Prefix>    </Filter>    \
             <Status>Enabled</Status>    <Expiration>      <Days>1</Days>    </Expiration>  </Rule>\
             </LifecycleConfiguration>",
        ),
        (
            "s3cmd",
            Method::POST,
            "/bucket?delete",
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?><Delete><Object><Key>a</Key></Object></Delete>",
        ),
    ] {
        let reply = send(&world.client, method, target, document).await;
        assert!(reply.status.is_success(), "{client}: {document}: {reply:?}");
    }
    // What is answered can be put again.
    for target in
        ["/bucket?acl", "/bucket/key?acl", "/bucket?lifecycle", "/bucket?versioning", "/bucket/key?tagging"]
    {
        let answer = world.client.get(target).ok().await;
        world.client.put(target).document(answer.text()).ok().await;
    }
}
