//! The XML documents that operations take, with all elements that S3 has in them.
//!
//! A document is held against its schema where it is parsed, so that no operation can drop an element in silence. Settings
//! that are kept are read without one: what an earlier build wrote stays readable.

use crate::{table::Operation, xml::schema::Schema};

/// The document of an operation that takes XML.
pub(crate) fn of(operation: Operation) -> &'static Schema {
    let document = DOCUMENTS.iter().find(|(known, _)| *known == operation).map(|(_, schema)| *schema);
    document.expect("a test holds the list against the operation table")
}

static DOCUMENTS: &[(Operation, &Schema)] = &[
    (Operation::CreateBucket, &CREATE_BUCKET),
    (Operation::DeleteObjects, &DELETE),
    (Operation::PutBucketVersioning, &VERSIONING),
    (Operation::PutBucketAcl, &ACL),
    (Operation::PutPublicAccessBlock, &PUBLIC_ACCESS_BLOCK),
    (Operation::PutBucketOwnershipControls, &OWNERSHIP),
    (Operation::PutBucketCors, &CORS),
    (Operation::PutBucketTagging, &TAGGING),
    (Operation::TagResource, &TAG_RESOURCE),
    (Operation::PutBucketLifecycleConfiguration, &LIFECYCLE),
    (Operation::PutBucketRequestPayment, &REQUEST_PAYMENT),
    (Operation::PutBucketEncryption, &ENCRYPTION),
    (Operation::PutObjectLockConfiguration, &OBJECT_LOCK),
    (Operation::PutBucketNotificationConfiguration, &NOTIFICATION),
    (Operation::PutBucketWebsite, &WEBSITE),
    (Operation::PutBucketReplication, &REPLICATION),
    (Operation::PutBucketLogging, &LOGGING),
    (Operation::PutBucketAccelerateConfiguration, &ACCELERATION),
    (Operation::CompleteMultipartUpload, &COMPLETE),
    (Operation::PutObjectAcl, &ACL),
    (Operation::PutObjectTagging, &TAGGING),
    (Operation::PutObjectRetention, &RETENTION),
    (Operation::PutObjectLegalHold, &LEGAL_HOLD),
    (Operation::RestoreObject, &RESTORE),
];

const KEY: Schema = Schema::text("Key");
const PREFIX: Schema = Schema::text("Prefix");
const DAYS: Schema = Schema::text("Days");
const DATE: Schema = Schema::text("Date");
const STORAGE_CLASS: Schema = Schema::text("StorageClass");
const TAG: Schema = Schema::elements("Tag", &[KEY, Schema::text("Value")]);
const TAGS: &[Schema] = &[TAG.often()];

const STATUS: &[Schema] = &[Schema::text("Status")];
const MINUTES: &[Schema] = &[Schema::idle("Minutes")];

/// There are no roles or accounts, a replica always belongs to its bucket's owner, and the lag is always measured.
static REPLICATION: Schema = Schema::elements(
    "ReplicationConfiguration",
    &[
        Schema::idle("Role"),
        Schema::elements(
            "Rule",
            &[
                Schema::text("ID"),
                Schema::text("Priority"),
                Schema::text("Status"),
                PREFIX,
                Schema::elements("Filter", &[PREFIX, TAG, Schema::elements("And", &[PREFIX, TAG.often()])]),
                Schema::elements("DeleteMarkerReplication", STATUS),
                Schema::elements("DeleteReplication", STATUS),
                Schema::elements("ExistingObjectReplication", STATUS),
                Schema::elements(
                    "SourceSelectionCriteria",
                    &[
                        Schema::elements("ReplicaModifications", STATUS),
                        Schema::elements("SseKmsEncryptedObjects", &[Schema::idle("Status")]),
                    ],
                ),
                REPLICATION_DESTINATION,
            ],
        )
        .often(),
    ],
);

const REPLICATION_DESTINATION: Schema = Schema::elements(
    "Destination",
    &[
        Schema::text("Bucket"),
        STORAGE_CLASS,
        Schema::idle("Account"),
        Schema::elements("AccessControlTranslation", &[Schema::idle("Owner")]),
        Schema::elements("EncryptionConfiguration", &[Schema::text("ReplicaKmsKeyID")]),
        Schema::elements("Metrics", &[Schema::idle("Status"), Schema::elements("EventThreshold", MINUTES)]),
        Schema::elements("ReplicationTime", &[Schema::idle("Status"), Schema::elements("Time", MINUTES)]),
    ],
);

static CREATE_BUCKET: Schema = Schema::elements(
    "CreateBucketConfiguration",
    &[
        Schema::text("LocationConstraint"),
        // Location and redundancy of a directory bucket: here the cluster decides both. Features specific to
        // such buckets are refused when requested.
        Schema::elements("Location", &[Schema::idle("Name"), Schema::idle("Type")]),
        Schema::elements("Bucket", &[Schema::idle("DataRedundancy"), Schema::idle("Type")]),
        Schema::elements("Tags", TAGS),
    ],
);

static DELETE: Schema = Schema::elements(
    "Delete",
    &[
        Schema::text("Quiet"),
        Schema::elements(
            "Object",
            &[
                Schema::key("Key"),
                Schema::text("VersionId"),
                Schema::text("ETag"),
                Schema::text("LastModifiedTime"),
                Schema::text("Size"),
            ],
        )
        .often(),
    ],
);

static VERSIONING: Schema =
    Schema::elements("VersioningConfiguration", &[Schema::text("Status"), Schema::text("MfaDelete")]);

/// Ids say who is meant. Names are shown as the store knows them, so what a document says of them changes nothing.
static ACL: Schema = Schema::elements(
    "AccessControlPolicy",
    &[
        Schema::elements("Owner", &[Schema::text("ID"), Schema::idle("DisplayName")]),
        Schema::elements(
            "AccessControlList",
            &[Schema::elements("Grant", &[GRANTEE, Schema::text("Permission")]).often()],
        ),
    ],
);

const GRANTEE: Schema = Schema::elements(
    "Grantee",
    &[Schema::text("ID"), Schema::idle("DisplayName"), Schema::text("EmailAddress"), Schema::text("URI")],
);

static PUBLIC_ACCESS_BLOCK: Schema = Schema::elements(
    "PublicAccessBlockConfiguration",
    &[
        Schema::text("BlockPublicAcls"),
        Schema::text("IgnorePublicAcls"),
        Schema::text("BlockPublicPolicy"),
        Schema::text("RestrictPublicBuckets"),
    ],
);

static OWNERSHIP: Schema = Schema::elements(
    "OwnershipControls",
    &[Schema::elements("Rule", &[Schema::text("ObjectOwnership")]).often()],
);

static CORS: Schema = Schema::elements(
    "CORSConfiguration",
    &[Schema::elements(
        "CORSRule",
        &[
            Schema::text("ID"),
            Schema::text("AllowedOrigin").often(),
            Schema::text("AllowedMethod").often(),
            Schema::text("AllowedHeader").often(),
            Schema::text("ExposeHeader").often(),
            Schema::text("MaxAgeSeconds"),
        ],
    )
    .often()],
);

pub(crate) static TAGGING: Schema = Schema::elements("Tagging", &[Schema::elements("TagSet", TAGS)]);

static TAG_RESOURCE: Schema = Schema::elements("TagResourceRequest", &[Schema::elements("Tags", TAGS)]);

static LIFECYCLE: Schema = Schema::elements(
    "LifecycleConfiguration",
    &[Schema::elements(
        "Rule",
        &[
            Schema::text("ID"),
            Schema::text("Status"),
            PREFIX,
            FILTER,
            Schema::elements("Expiration", &[DAYS, DATE, Schema::text("ExpiredObjectDeleteMarker")]),
            Schema::elements("Transition", &[DAYS, DATE, STORAGE_CLASS]).often(),
            Schema::elements("NoncurrentVersionExpiration", &[NONCURRENT_DAYS, NEWER_VERSIONS]),
            Schema::elements(
                "NoncurrentVersionTransition",
                &[NONCURRENT_DAYS, NEWER_VERSIONS, STORAGE_CLASS],
            )
            .often(),
            Schema::elements("AbortIncompleteMultipartUpload", &[Schema::text("DaysAfterInitiation")]),
        ],
    )
    .often()],
);

const FILTER: Schema = Schema::elements(
    "Filter",
    &[
        PREFIX,
        TAG,
        SIZE_GREATER_THAN,
        SIZE_LESS_THAN,
        Schema::elements("And", &[PREFIX, TAG.often(), SIZE_GREATER_THAN, SIZE_LESS_THAN]),
    ],
);

const SIZE_GREATER_THAN: Schema = Schema::text("ObjectSizeGreaterThan");
const SIZE_LESS_THAN: Schema = Schema::text("ObjectSizeLessThan");
const NONCURRENT_DAYS: Schema = Schema::text("NoncurrentDays");
const NEWER_VERSIONS: Schema = Schema::text("NewerNoncurrentVersions");

static REQUEST_PAYMENT: Schema = Schema::elements("RequestPaymentConfiguration", &[Schema::text("Payer")]);

static ENCRYPTION: Schema = Schema::elements(
    "ServerSideEncryptionConfiguration",
    &[Schema::elements(
        "Rule",
        &[
            Schema::elements(
                "ApplyServerSideEncryptionByDefault",
                &[Schema::text("SSEAlgorithm"), Schema::text("KMSMasterKeyID")],
            ),
            Schema::text("BucketKeyEnabled"),
            Schema::elements("BlockedEncryptionTypes", &[Schema::text("EncryptionType").often()]),
        ],
    )
    .often()],
);

const ID: Schema = Schema::text("Id");
const EVENTS: Schema = Schema::text("Event").often();
const KEY_FILTER: Schema = Schema::elements(
    "Filter",
    &[Schema::elements(
        "S3Key",
        &[Schema::elements("FilterRule", &[Schema::text("Name"), Schema::text("Value")]).often()],
    )],
);

static NOTIFICATION: Schema = Schema::elements(
    "NotificationConfiguration",
    &[
        Schema::elements("TopicConfiguration", &[ID, Schema::text("Topic"), EVENTS, KEY_FILTER]).often(),
        Schema::elements("QueueConfiguration", &[ID, Schema::text("Queue"), EVENTS, KEY_FILTER]).often(),
        Schema::elements(
            "CloudFunctionConfiguration",
            &[ID, Schema::text("CloudFunction"), EVENTS, KEY_FILTER],
        )
        .often(),
        Schema::not_implemented("EventBridgeConfiguration"),
    ],
);

const HOST_NAME: Schema = Schema::text("HostName");
const PROTOCOL: Schema = Schema::text("Protocol");

static WEBSITE: Schema = Schema::elements(
    "WebsiteConfiguration",
    &[
        Schema::elements("RedirectAllRequestsTo", &[HOST_NAME, PROTOCOL]),
        Schema::elements("IndexDocument", &[Schema::text("Suffix")]),
        Schema::elements("ErrorDocument", &[KEY]),
        Schema::elements(
            "RoutingRules",
            &[Schema::elements(
                "RoutingRule",
                &[
                    Schema::elements(
                        "Condition",
                        &[Schema::text("HttpErrorCodeReturnedEquals"), Schema::text("KeyPrefixEquals")],
                    ),
                    Schema::elements(
                        "Redirect",
                        &[
                            HOST_NAME,
                            PROTOCOL,
                            Schema::text("HttpRedirectCode"),
                            Schema::text("ReplaceKeyPrefixWith"),
                            Schema::text("ReplaceKeyWith"),
                        ],
                    ),
                ],
            )
            .often()],
        ),
    ],
);

static LOGGING: Schema = Schema::elements(
    "BucketLoggingStatus",
    &[Schema::elements(
        "LoggingEnabled",
        &[
            Schema::text("TargetBucket"),
            Schema::text("TargetPrefix"),
            // Refused where they are not idle.
            Schema::elements(
                "TargetGrants",
                &[Schema::elements("Grant", &[GRANTEE, Schema::text("Permission")]).often()],
            ),
            Schema::elements(
                "TargetObjectKeyFormat",
                &[
                    Schema::elements("SimplePrefix", &[]),
                    Schema::elements("PartitionedPrefix", &[Schema::text("PartitionDateSource")]),
                ],
            ),
        ],
    )],
);

static OBJECT_LOCK: Schema = Schema::elements(
    "ObjectLockConfiguration",
    &[
        Schema::text("ObjectLockEnabled"),
        Schema::elements(
            "Rule",
            &[Schema::elements(
                "DefaultRetention",
                &[
                    Schema::text("Mode"),
                    DAYS,
                    Schema::text("Years"),
                    Schema::not_implemented("DefaultEventHold"),
                ],
            )],
        ),
    ],
);

static RETENTION: Schema = Schema::elements(
    "Retention",
    &[
        Schema::text("Mode"),
        Schema::text("RetainUntilDate"),
        Schema::not_implemented("EventHold"),
        Schema::not_implemented("EventHoldDuration"),
    ],
);

static LEGAL_HOLD: Schema = Schema::elements("LegalHold", &[Schema::text("Status")]);

static RESTORE: Schema = Schema::elements(
    "RestoreRequest",
    &[
        DAYS,
        Schema::elements("GlacierJobParameters", &[Schema::text("Tier")]),
        Schema::text("Tier"),
        Schema::idle("Description"),
        Schema::not_implemented("Type"),
        Schema::not_implemented("SelectParameters"),
        Schema::not_implemented("OutputLocation"),
    ],
);

static ACCELERATION: Schema = Schema::elements("AccelerateConfiguration", &[Schema::text("Status")]);

static COMPLETE: Schema = Schema::elements(
    "CompleteMultipartUpload",
    &[Schema::elements(
        "Part",
        &[
            Schema::text("PartNumber"),
            Schema::text("ETag"),
            Schema::text("ChecksumCRC32"),
            Schema::text("ChecksumCRC32C"),
            Schema::text("ChecksumCRC64NVME"),
            Schema::text("ChecksumSHA1"),
            Schema::text("ChecksumSHA256"),
            Schema::text("ChecksumMD5"),
            Schema::text("ChecksumSHA512"),
            Schema::text("ChecksumXXHASH64"),
            Schema::text("ChecksumXXHASH3"),
            Schema::text("ChecksumXXHASH128"),
        ],
    )
    .often()],
);

#[cfg(test)]
mod tests;
