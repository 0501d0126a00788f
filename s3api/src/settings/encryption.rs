//! Whether new objects of a bucket are encrypted where their writers say nothing of it.

use super::{Document, word};
use crate::{
    error::{ErrorCode, S3Error, S3Result},
    headers::encryption::NAMED,
    xml::{Element, XmlWriter},
};
use ashlar_types::{NamedKey, SealWith};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Encryption {
    /// With a key of the store. `None`: the rule only blocks, and the cluster's default applies.
    pub(crate) default: Option<SealWith>,
    /// `None`: the rule does not say.
    pub(crate) blocks_customer_keys: Option<bool>,
    /// These two are only returned as they were put.
    names_key: bool,
    bucket_key: bool,
}

impl Default for Encryption {
    fn default() -> Self {
        Self {
            default: Some(SealWith::Store),
            blocks_customer_keys: None,
            names_key: false,
            bucket_key: false,
        }
    }
}

impl Document for Encryption {
    const NAME: &'static str = "encryption";
    const ROOT: &'static str = "ServerSideEncryptionConfiguration";
    const ABSENT: ErrorCode = ErrorCode::ServerSideEncryptionConfigurationNotFoundError;

    fn read(root: &Element) -> S3Result<Self> {
        let mut rules = root.children("Rule");
        let (Some(rule), None) = (rules.next(), rules.next()) else {
            return Err(ErrorCode::MalformedXML.into());
        };
        let bucket_key =
            rule.child("BucketKeyEnabled").is_some_and(|word| word.trimmed().eq_ignore_ascii_case("true"));
        let blocked = rule.child("BlockedEncryptionTypes").map(Element::elements).unwrap_or_default();
        let blocks_customer_keys = match blocked.iter().map(Element::trimmed).collect::<Vec<_>>()[..] {
            [] => None,
            ["NONE"] => Some(false),
            ["SSE-C"] => Some(true),
            _ => return Err(ErrorCode::MalformedXML.into()),
        };
        let Some(chosen) = rule.child("ApplyServerSideEncryptionByDefault") else {
            // As in S3, an empty rule stands for AES256.
            let default = blocks_customer_keys.is_none().then_some(SealWith::Store);
            return Ok(Self { default, blocks_customer_keys, names_key: false, bucket_key });
        };
        let id = chosen.child("KMSMasterKeyID").map(Element::trimmed).filter(|id| !id.is_empty());
        let default = match word(chosen, "SSEAlgorithm")? {
            "AES256" if id.is_some() => Err(S3Error::new(ErrorCode::InvalidArgument)
                .message("a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms")),
            "AES256" => Ok(SealWith::Store),
            NAMED => Ok(SealWith::Named(NamedKey {
                id: id.unwrap_or(NamedKey::DEFAULT).to_owned(),
                context: None,
                bucket_key,
            })),
            "aws:kms:dsse" | "aws:fsx" => Err(S3Error::new(ErrorCode::NotImplemented)
                .message("Objects can be encrypted with AES256 and aws:kms.")),
            _ => Err(ErrorCode::MalformedXML.into()),
        };
        Ok(Self { default: Some(default?), blocks_customer_keys, names_key: id.is_some(), bucket_key })
    }

    fn write(&self, xml: &mut XmlWriter) {
        xml.open("Rule");
        if let Some(default) = &self.default {
            let named = if let SealWith::Named(key) = default { Some(&key.id) } else { None };
            xml.open("ApplyServerSideEncryptionByDefault");
            xml.element("SSEAlgorithm", if named.is_some() { NAMED } else { "AES256" });
            xml.optional("KMSMasterKeyID", named.filter(|_| self.names_key)).close();
        }
        xml.element("BucketKeyEnabled", self.bucket_key);
        if let Some(blocks) = self.blocks_customer_keys {
            xml.open("BlockedEncryptionTypes")
                .element("EncryptionType", if blocks { "SSE-C" } else { "NONE" })
                .close();
        }
        xml.close();
    }
}
