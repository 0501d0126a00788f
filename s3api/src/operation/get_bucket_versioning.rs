//! GetBucketVersioning: empty where versioning was never set.

use crate::{answer::Answer, call::Call, error::S3Result, xml::XmlWriter};
use ashlar_types::Versioning;

pub(super) async fn handle(call: Call<'_>) -> S3Result<Answer> {
    let versioning = call.shared.backend.versioning(call.bucket()).await?;
    let mut xml = XmlWriter::new("VersioningConfiguration");
    xml.optional(
        "Status",
        match versioning {
            Versioning::Unversioned => None,
            Versioning::Enabled => Some("Enabled"),
            Versioning::Suspended => Some("Suspended"),
        },
    );
    xml.optional("MfaDelete", call.place().settings.document(super::mfa::SETTING));
    Ok(Answer::xml(xml))
}
