//! The operation table: what each S3 operation is selected by, which action it needs and what body it takes.
//!
//! One static table generates routing, authorisation and the test matrix.

mod parameters;

pub use parameters::is_known_parameter;
pub(crate) use parameters::{RESOURCE_TAGS, SUBRESOURCES, is_benign, is_subresource};

pub use crate::action::Level;

use crate::action::Action;
use http::Method;

/// What must be in a request for a row to be meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selector {
    /// A query parameter, with or without a value.
    Parameter(&'static str),
    /// A query parameter with exactly this value.
    Value(&'static str, &'static str),
    /// A header.
    Header(&'static str),
}

/// What becomes of a request's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyKind {
    /// Never read.
    None,
    /// Handed on as it arrives.
    Streaming,
    /// A document of at most so many bytes, collected.
    Document { len_max: usize },
    /// Fields, which say who sends it, and then a file that is handed on.
    Form,
}

/// A right that an operation needs besides its action, on the same resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlsoNeeds {
    pub action: Action,
    /// The same where `versionId` names a version.
    pub version_action: Option<Action>,
    pub when: When,
}

/// When an operation needs a right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    Always,
    /// The request sets an ACL that gives something to others than the owners.
    AclIsSet,
    TagsAreSet,
    OwnershipIsSet,
    /// The request happens, or not, for the ETag of what is there.
    EtagIsCompared,
    /// A new bucket is to be one whose versions can be locked.
    BucketIsLocked,
    /// A new version comes with a retention.
    RetentionIsSet,
    LegalHoldIsSet,
    GovernanceIsBypassed,
}

/// One operation.
#[derive(Clone, Debug)]
pub struct Row {
    pub operation: Operation,
    /// As in the names of the S3 API.
    pub name: &'static str,
    pub method: Method,
    pub level: Level,
    /// All of them have to be there.
    pub selectors: &'static [Selector],
    /// Parameters that it reads besides. Those that name subresources fit no row that does not list them.
    pub parameters: &'static [&'static str],
    /// What policies have to allow on the resource.
    pub action: Action,
    /// The same where `versionId` names a version.
    pub version_action: Option<Action>,
    pub also_needs: &'static [AlsoNeeds],
    /// Reads what `x-amz-copy-source` names, which needs [`Action::GetObject`] there.
    pub copies: bool,
    pub body: BodyKind,
}

/// What AWS allows a bucket's policy to have.
pub const POLICY_LEN_MAX: usize = 20 << 10;

/// Configurations are small.
const CONFIG: BodyKind = BodyKind::Document { len_max: 64 << 10 };
/// Up to 100 rules, each with keys in it.
const RULES: BodyKind = BodyKind::Document { len_max: 256 << 10 };
/// 1000 keys of 1024 bytes, or 10,000 parts.
const LIST: BodyKind = BodyKind::Document { len_max: 2 << 20 };
/// Leaves room to read an oversized policy and report what is wrong with it.
const POLICY: BodyKind = BodyKind::Document { len_max: 2 * POLICY_LEN_MAX };

const READ_PARAMETERS: &[&str] = &[
    "versionId",
    "partNumber",
    "response-content-type",
    "response-content-language",
    "response-expires",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
];

impl Row {
    const fn new(
        operation: Operation,
        name: &'static str,
        method: Method,
        level: Level,
        selectors: &'static [Selector],
        action: Action,
    ) -> Self {
        Self {
            operation,
            name,
            method,
            level,
            selectors,
            parameters: &[],
            action,
            version_action: None,
            also_needs: &[],
            copies: false,
            body: BodyKind::None,
        }
    }

    const fn reads(mut self, parameters: &'static [&'static str]) -> Self {
        self.parameters = parameters;
        self
    }

    /// One version can be named, which has an action of its own.
    const fn of_version(mut self, action: Action) -> Self {
        self.version_action = Some(action);
        self
    }

    const fn needs(mut self, rights: &'static [AlsoNeeds]) -> Self {
        self.also_needs = rights;
        self
    }

    const fn copies(mut self) -> Self {
        self.copies = true;
        self
    }

    const fn takes(mut self, body: BodyKind) -> Self {
        self.body = body;
        self
    }
}

use Selector::{Header, Parameter, Value};

const COPY_SOURCE: Selector = Header("x-amz-copy-source");
const UPLOAD_ID: Selector = Parameter("uploadId");
const PART_NUMBER: Selector = Parameter("partNumber");
const LISTEN_PARAMETERS: &[&str] = &["prefix", "suffix", "ping"];
const VERSION: &[&str] = &["versionId"];

const fn if_set(action: Action, when: When) -> AlsoNeeds {
    AlsoNeeds { action, version_action: None, when }
}

const fn to_read(when: When) -> AlsoNeeds {
    AlsoNeeds { action: Action::GetObject, version_action: Some(Action::GetObjectVersion), when }
}

/// What a new object brings with it, and what its condition tells of the one before.
const OF_NEW_OBJECT: &[AlsoNeeds] = &[
    if_set(Action::PutObjectAcl, When::AclIsSet),
    if_set(Action::PutObjectTagging, When::TagsAreSet),
    to_read(When::EtagIsCompared),
    if_set(Action::PutObjectRetention, When::RetentionIsSet),
    if_set(Action::PutObjectLegalHold, When::LegalHoldIsSet),
];
const OF_CONDITION: &[AlsoNeeds] = &[to_read(When::EtagIsCompared)];
const BYPASS: AlsoNeeds = if_set(Action::BypassGovernanceRetention, When::GovernanceIsBypassed);
const OF_DELETING: &[AlsoNeeds] = &[to_read(When::EtagIsCompared), BYPASS];
const OF_NEW_BUCKET: &[AlsoNeeds] = &[
    if_set(Action::PutBucketAcl, When::AclIsSet),
    if_set(Action::PutBucketOwnershipControls, When::OwnershipIsSet),
    if_set(Action::TagResource, When::TagsAreSet),
    if_set(Action::PutBucketObjectLockConfiguration, When::BucketIsLocked),
    if_set(Action::PutBucketVersioning, When::BucketIsLocked),
];
/// Attributes and torrents tell of the object itself.
const OF_READING: &[AlsoNeeds] = &[to_read(When::Always)];

macro_rules! operations {
    ($($operation:ident $method:ident $level:ident [$($selector:expr),*] $action:ident $(.$with:ident($with_what:expr))* $(, $copies:ident)?;)*) => {
        /// What a client can ask for, by the names of the S3 API.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Operation {
            $($operation,)*
        }

        /// Every operation, once, in the order of [`Operation`].
        pub static TABLE: &[Row] = &[
            $(Row::new(
                Operation::$operation,
                stringify!($operation),
                Method::$method,
                Level::$level,
                &[$($selector),*],
                Action::$action,
            )$(.$with($with_what))*$(.$copies())?,)*
        ];
    };
}

operations! {
    ListBuckets GET Service [] ListAllMyBuckets
        .reads(&["max-buckets", "continuation-token", "prefix", "bucket-region"]);
    ListenNotification GET Service [Parameter("events")] ListAllMyBuckets.reads(LISTEN_PARAMETERS);

    CreateBucket PUT Bucket [] CreateBucket.takes(CONFIG).needs(OF_NEW_BUCKET);
    HeadBucket HEAD Bucket [] ListBucket;
    DeleteBucket DELETE Bucket [] DeleteBucket;
    PreflightBucket OPTIONS Bucket [] ListBucket;
    ListObjects GET Bucket [] ListBucket
        .reads(&["prefix", "delimiter", "marker", "max-keys", "encoding-type"]);
    ListObjectsV2 GET Bucket [Value("list-type", "2")] ListBucket
        .reads(&["prefix", "delimiter", "continuation-token", "start-after", "fetch-owner", "max-keys", "encoding-type", "metadata"]);
    ListObjectVersions GET Bucket [Parameter("versions")] ListBucketVersions
        .reads(&["prefix", "delimiter", "key-marker", "version-id-marker", "max-keys", "encoding-type", "metadata"]);
    ListMultipartUploads GET Bucket [Parameter("uploads")] ListBucketMultipartUploads
        .reads(&["prefix", "delimiter", "key-marker", "upload-id-marker", "max-uploads", "encoding-type"]);
    DeleteObjects POST Bucket [Parameter("delete")] DeleteObject.of_version(DELETE_VERSION).takes(LIST).needs(&[BYPASS]);
    PostObject POST Bucket [] PutObject.takes(BodyKind::Form).needs(OF_NEW_OBJECT);

    GetBucketLocation GET Bucket [Parameter("location")] GetBucketLocation;
    GetBucketVersioning GET Bucket [Parameter("versioning")] GetBucketVersioning;
    PutBucketVersioning PUT Bucket [Parameter("versioning")] PutBucketVersioning.takes(CONFIG);
    GetBucketAcl GET Bucket [Parameter("acl")] GetBucketAcl;
    PutBucketAcl PUT Bucket [Parameter("acl")] PutBucketAcl.takes(CONFIG);
    GetBucketPolicy GET Bucket [Parameter("policy")] GetBucketPolicy;
    PutBucketPolicy PUT Bucket [Parameter("policy")] PutBucketPolicy.takes(POLICY);
    DeleteBucketPolicy DELETE Bucket [Parameter("policy")] DeleteBucketPolicy;
    GetBucketPolicyStatus GET Bucket [Parameter("policyStatus")] GetBucketPolicyStatus;
    GetPublicAccessBlock GET Bucket [Parameter("publicAccessBlock")] GetBucketPublicAccessBlock;
    PutPublicAccessBlock PUT Bucket [Parameter("publicAccessBlock")] PutBucketPublicAccessBlock.takes(CONFIG);
    DeletePublicAccessBlock DELETE Bucket [Parameter("publicAccessBlock")] PutBucketPublicAccessBlock;
    GetBucketOwnershipControls GET Bucket [Parameter("ownershipControls")] GetBucketOwnershipControls;
    PutBucketOwnershipControls PUT Bucket [Parameter("ownershipControls")] PutBucketOwnershipControls.takes(CONFIG);
    DeleteBucketOwnershipControls DELETE Bucket [Parameter("ownershipControls")] PutBucketOwnershipControls;
    GetBucketCors GET Bucket [Parameter("cors")] GetBucketCORS;
    PutBucketCors PUT Bucket [Parameter("cors")] PutBucketCORS.takes(CONFIG);
    DeleteBucketCors DELETE Bucket [Parameter("cors")] PutBucketCORS;
    GetBucketTagging GET Bucket [Parameter("tagging")] GetBucketTagging;
    PutBucketTagging PUT Bucket [Parameter("tagging")] PutBucketTagging.takes(CONFIG);
    DeleteBucketTagging DELETE Bucket [Parameter("tagging")] PutBucketTagging;
    // AWS has an action for each of these three. Here one right covers a bucket's tags, whichever API is used.
    ListTagsForResource GET Bucket [Parameter(RESOURCE_TAGS)] GetBucketTagging;
    TagResource POST Bucket [Parameter(RESOURCE_TAGS)] PutBucketTagging.takes(CONFIG);
    UntagResource DELETE Bucket [Parameter(RESOURCE_TAGS)] PutBucketTagging.reads(&["tagKeys"]);
    GetBucketLifecycleConfiguration GET Bucket [Parameter("lifecycle")] GetLifecycleConfiguration;
    PutBucketLifecycleConfiguration PUT Bucket [Parameter("lifecycle")] PutLifecycleConfiguration.takes(LIST);
    DeleteBucketLifecycle DELETE Bucket [Parameter("lifecycle")] PutLifecycleConfiguration;
    GetBucketRequestPayment GET Bucket [Parameter("requestPayment")] GetBucketRequestPayment;
    PutBucketRequestPayment PUT Bucket [Parameter("requestPayment")] PutBucketRequestPayment.takes(CONFIG);
    GetBucketEncryption GET Bucket [Parameter("encryption")] GetEncryptionConfiguration;
    PutBucketEncryption PUT Bucket [Parameter("encryption")] PutEncryptionConfiguration.takes(CONFIG);
    DeleteBucketEncryption DELETE Bucket [Parameter("encryption")] PutEncryptionConfiguration;
    GetBucketReplication GET Bucket [Parameter("replication")] GetReplicationConfiguration;
    GetBucketWebsite GET Bucket [Parameter("website")] GetBucketWebsite;
    GetObjectLockConfiguration GET Bucket [Parameter("object-lock")] GetBucketObjectLockConfiguration;
    PutObjectLockConfiguration PUT Bucket [Parameter("object-lock")] PutBucketObjectLockConfiguration.takes(CONFIG);
    GetBucketNotificationConfiguration GET Bucket [Parameter("notification")] GetBucketNotification;
    GetBucketLogging GET Bucket [Parameter("logging")] GetBucketLogging;
    GetBucketAccelerateConfiguration GET Bucket [Parameter("accelerate")] GetAccelerateConfiguration;
    ListBucketAnalyticsConfigurations GET Bucket [Parameter("analytics")] GetAnalyticsConfiguration;
    ListBucketIntelligentTieringConfigurations GET Bucket [Parameter("intelligent-tiering")]
        GetIntelligentTieringConfiguration;
    ListBucketInventoryConfigurations GET Bucket [Parameter("inventory")] GetInventoryConfiguration;
    ListBucketMetricsConfigurations GET Bucket [Parameter("metrics")] GetMetricsConfiguration;
    DeleteBucketWebsite DELETE Bucket [Parameter("website")] DeleteBucketWebsite;
    PutBucketNotificationConfiguration PUT Bucket [Parameter("notification")] PutBucketNotification.takes(RULES);
    ListenBucketNotification GET Bucket [Parameter("events")] ListenBucketNotification.reads(LISTEN_PARAMETERS);
    PutBucketWebsite PUT Bucket [Parameter("website")] PutBucketWebsite.takes(RULES);
    PutBucketReplication PUT Bucket [Parameter("replication")] PutReplicationConfiguration.takes(RULES);
    DeleteBucketReplication DELETE Bucket [Parameter("replication")] PutReplicationConfiguration;
    PutBucketLogging PUT Bucket [Parameter("logging")] PutBucketLogging.takes(CONFIG);
    PutBucketAccelerateConfiguration PUT Bucket [Parameter("accelerate")] PutAccelerateConfiguration.takes(CONFIG);

    GetObject GET Object [] GetObject.of_version(Action::GetObjectVersion).reads(READ_PARAMETERS);
    GetObjectLambda GET Object [Parameter("lambdaArn")] GetObject.of_version(Action::GetObjectVersion).reads(VERSION);
    HeadObject HEAD Object [] GetObject.of_version(Action::GetObjectVersion).reads(READ_PARAMETERS);
    PutObject PUT Object [] PutObject.takes(BodyKind::Streaming).needs(OF_NEW_OBJECT);
    CopyObject PUT Object [COPY_SOURCE] PutObject.needs(OF_NEW_OBJECT), copies;
    DeleteObject DELETE Object [] DeleteObject.of_version(DELETE_VERSION).reads(VERSION).needs(OF_DELETING);
    PreflightObject OPTIONS Object [] GetObject.reads(READ_PARAMETERS);
    CreateMultipartUpload POST Object [Parameter("uploads")] PutObject.needs(OF_NEW_OBJECT);
    UploadPart PUT Object [PART_NUMBER, UPLOAD_ID] PutObject.takes(BodyKind::Streaming);
    UploadPartCopy PUT Object [PART_NUMBER, UPLOAD_ID, COPY_SOURCE] PutObject, copies;
    CompleteMultipartUpload POST Object [UPLOAD_ID] PutObject.takes(LIST).needs(OF_CONDITION);
    AbortMultipartUpload DELETE Object [UPLOAD_ID] AbortMultipartUpload;
    ListParts GET Object [UPLOAD_ID] ListMultipartUploadParts
        .reads(&["part-number-marker", "max-parts", "encoding-type"]);
    GetObjectAttributes GET Object [Parameter("attributes")] GetObjectAttributes
        .of_version(Action::GetObjectVersionAttributes).reads(VERSION).needs(OF_READING);
    GetObjectAcl GET Object [Parameter("acl")] GetObjectAcl.of_version(Action::GetObjectVersionAcl).reads(VERSION);
    PutObjectAcl PUT Object [Parameter("acl")] PutObjectAcl
        .of_version(Action::PutObjectVersionAcl).reads(VERSION).takes(CONFIG);
    GetObjectTagging GET Object [Parameter("tagging")] GetObjectTagging
        .of_version(Action::GetObjectVersionTagging).reads(VERSION);
    PutObjectTagging PUT Object [Parameter("tagging")] PutObjectTagging
        .of_version(Action::PutObjectVersionTagging).reads(VERSION).takes(CONFIG);
    DeleteObjectTagging DELETE Object [Parameter("tagging")] DeleteObjectTagging
        .of_version(Action::DeleteObjectVersionTagging).reads(VERSION);
    GetObjectTorrent GET Object [Parameter("torrent")] GetObjectTorrent.needs(OF_READING);
    GetObjectRetention GET Object [Parameter("retention")] GetObjectRetention.reads(VERSION);
    PutObjectRetention PUT Object [Parameter("retention")] PutObjectRetention.reads(VERSION).takes(CONFIG).needs(&[BYPASS]);
    GetObjectLegalHold GET Object [Parameter("legal-hold")] GetObjectLegalHold.reads(VERSION);
    PutObjectLegalHold PUT Object [Parameter("legal-hold")] PutObjectLegalHold.reads(VERSION).takes(CONFIG);
    RestoreObject POST Object [Parameter("restore")] RestoreObject.reads(VERSION).takes(CONFIG);
    PutReplica POST Object [Parameter("ashlar-replica")] ReplicateObject.takes(BodyKind::Streaming);
}

const DELETE_VERSION: Action = Action::DeleteObjectVersion;

impl Operation {
    pub fn row(self) -> &'static Row {
        // In the order of the variants.
        &TABLE[self as usize]
    }

    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// Asked by browsers on behalf of pages, without a signature: the answer tells only what the bucket's owner set for
    /// them.
    pub fn is_preflight(self) -> bool {
        matches!(self, Self::PreflightBucket | Self::PreflightObject)
    }
}
