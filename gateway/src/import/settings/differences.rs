//! Names the settings of the source that Ashlar does not have, and the imported ones that mean something else here.

use super::SettingsImport;
use crate::{import::source::ImportError, mfa_delete, remotes::Kind};
use ashlar_catalog::import::ExceptionKind::{self, Note, Setting};
use ashlar_s3api::{
    import::settings::{self, ENCRYPTION, LIFECYCLE, POLICY},
    policy::{Policy, PolicyOf, minio::translate_bucket_policy},
    settings::of_store::StoreSetting,
};
use ashlar_types::{NamedKey, SealWith, Versioning};

const UNSUPPORTED: [&str; 5] = ["accelerate", "analytics", "intelligent-tiering", "inventory", "metrics"];
const POLICY_WARNINGS_MAX: usize = 100;

impl SettingsImport<'_> {
    /// Each text begins with the name of its setting.
    pub(super) async fn differences(&self) -> Result<Vec<(ExceptionKind, String)>, ImportError> {
        let mut found = Box::pin(self.of_versioning()).await?;
        if self.source.remote.kind == Kind::Minio && self.imported.contains_key(POLICY) {
            let translated = translate_bucket_policy(&self.source.setting(POLICY).await?).unwrap_or_default();
            found.extend(
                translated
                    .notes
                    .iter()
                    .take(POLICY_WARNINGS_MAX)
                    .map(|note| (Note, format!("{POLICY}: {note}"))),
            );
        }
        let unsupported = Box::pin(self.unsupported()).await?;
        found.extend(self.other_meanings().into_iter().chain(unsupported).map(|text| (Note, text)));
        Ok(found)
    }

    async fn of_versioning(&self) -> Result<Vec<(ExceptionKind, String)>, ImportError> {
        let there = settings::content(&self.source.setting("versioning").await?)?.unwrap_or_default();
        let mut found = Vec::new();
        if let Some(bucket) = &self.plan.bucket
            && self.plan.traits.versioning != Versioning::Enabled
            && self.gateway.buckets.versioning(bucket).await? == Versioning::Enabled
        {
            found.push((Note, "it is enabled here, but not at the source"));
        }
        if there.child("ExcludedPrefixes").is_some() || there.child_text("ExcludeFolders") == Some("true") {
            found.push((Note, "the source excludes prefixes or folders; here every key keeps its versions"));
        }
        if there.child_text("MfaDelete") == Some("Enabled") && !mfa_delete::is_set(&self.documents) {
            found.push((
                Setting,
                "MFA delete is not imported; enable it with PutBucketVersioning after the last run",
            ));
        }
        Ok(found.into_iter().map(|(kind, text)| (kind, format!("versioning: {text}"))).collect())
    }

    async fn unsupported(&self) -> Result<Vec<String>, ImportError> {
        let mut notes = Vec::new();
        if self.source.remote.kind != Kind::S3 {
            return Ok(notes);
        }
        for name in UNSUPPORTED {
            match self.source.setting(name).await.and_then(|document| Ok(settings::content(&document)?)) {
                Err(trouble) if trouble.is_outage() => return Err(trouble),
                Err(trouble) => notes.push(format!("{name}: unknown: {trouble}")),
                Ok(Some(root))
                    if root.child_text("Status") == Some("Enabled")
                        || root.elements().iter().any(|entry| entry.child("Id").is_some()) =>
                {
                    notes.push(format!("{name}: it is not imported, because Ashlar has no such setting"));
                }
                Ok(_) => {}
            }
        }
        Ok(notes)
    }

    fn other_meanings(&self) -> Vec<String> {
        let (kind, mut notes) = (self.source.remote.kind, Vec::new());
        let imported = |name: &str| self.documents.get(name).filter(|_| self.imported.contains_key(name));
        let has_acls = imported("ownershipControls").is_none_or(|text| !text.contains("BucketOwnerEnforced"));
        if kind != Kind::Minio && has_acls {
            notes.push("object ACLs: they are not read, and their grants do not apply here".to_owned());
        }
        if kind == Kind::Minio && self.gateway.member.upkeep.of_s3_port(StoreSetting::CorsOrigins).is_none() {
            notes.push(
                "cors: MinIO allows web pages of every origin by default; here they need CORS rules or the setting `cors-origins`"
                    .to_owned(),
            );
        }
        if kind == Kind::Ashlar {
            return notes;
        }
        if let Some(SealWith::Named(key)) =
            imported(ENCRYPTION).and_then(|text| settings::default_encryption(text))
        {
            let name = NamedKey::bare(&key.id);
            notes.push(format!(
                "{ENCRYPTION}: {name} is a store key here, and the rules of the source's KMS do not apply"
            ));
        }
        if imported(LIFECYCLE).is_some_and(|text| text.contains("Transition>")) {
            notes.push(format!("{LIFECYCLE}: transitions move data only between the drives of this cluster"));
        }
        if let Some(text) = imported(POLICY) {
            if kind == Kind::Minio {
                notes.push(format!(
                    "{POLICY}: MinIO applies it only to anonymous requests; here it applies to users and root too. \
                     Requests for versions need their own actions here, such as s3:GetObjectVersion, and an absent key \
                     gives 403 unless the whole bucket may be listed"
                ));
            }
            let reviewed = Policy::review(text, PolicyOf::Bucket(self.plan.name.as_str()));
            let warnings = reviewed.into_iter().flat_map(|(_, warnings)| warnings).take(POLICY_WARNINGS_MAX);
            notes.extend(warnings.map(|warning| format!("{POLICY}: {warning}")));
        }
        notes
    }
}
