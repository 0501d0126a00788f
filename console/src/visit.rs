//! One request of a user who has signed in.

use crate::{
    client::Client,
    format::{self, word},
    params::{Params, link},
    problem::{Problem, Result},
    reply::{self, Reply},
    session::Session,
};
use ashlar_member::cluster::settings::duration::parse_duration;
use ashlar_proto::admin::{StatusReply, StatusRequest, Updated};
use ashlar_runtime::sync::lock;
use ashlar_s3api::{http_date::parse_iso, replication::plain::encoded};
use ashlar_types::{BucketName, ObjectKey, Timestamp, history::Alias};
use maud::html;
use std::{
    str::FromStr,
    sync::{Arc, atomic::Ordering},
};

pub(crate) struct Visit {
    pub(crate) client: Client,
    pub(crate) session: Arc<Session>,
    /// Those of the query, then those of the form.
    pub(crate) params: Params,
    /// A script has sent it.
    pub(crate) is_scripted: bool,
    /// The address in shared links and commands.
    pub(crate) s3_url: String,
    pub(crate) region: String,
}

impl Visit {
    pub(crate) fn get(&self, name: &'static str) -> &str {
        self.params.get(name)
    }

    /// Without the white space that comes with pasting.
    pub(crate) fn typed(&self, name: &'static str) -> String {
        self.get(name).trim().to_owned()
    }

    pub(crate) fn has(&self, name: &'static str) -> bool {
        !self.get(name).is_empty()
    }

    /// The default if it is empty.
    pub(crate) fn number<N: FromStr + Default>(&self, name: &'static str) -> Result<N> {
        match self.get(name).trim() {
            "" => Ok(N::default()),
            text => text.parse().map_err(|_| Problem::invalid(format!("`{text}` is not a whole number."))),
        }
    }

    /// In milliseconds; 0 if it is empty.
    pub(crate) fn duration(&self, name: &'static str) -> Result<u64> {
        if !self.has(name) {
            return Ok(0);
        }
        let millis = u64::try_from(parse_duration(self.get(name)).map_err(Problem::invalid)?.as_millis());
        millis
            .ok()
            .filter(|millis| *millis > 0)
            .ok_or_else(|| Problem::invalid("The duration must be longer than 0."))
    }

    /// The value of `form::time`, whose seconds a browser may leave out.
    pub(crate) fn time(&self, name: &'static str) -> Result<Option<Timestamp>> {
        let text = self.get(name);
        let time = ["Z", ":00Z"].into_iter().find_map(|end| parse_iso(&format!("{text}{end}")));
        if text.is_empty() || time.is_some() {
            Ok(time)
        } else {
            Err(Problem::invalid(format!("`{text}` is not a time.")))
        }
    }

    /// A link to a page about the same things.
    pub(crate) fn link(&self, page: &str, kept: &[&'static str]) -> String {
        link(page, &kept.iter().map(|name| (*name, self.get(name))).collect::<Vec<_>>())
    }

    /// The link that downloads a version in this request's bucket.
    pub(crate) fn download(&self, key: &str, version: &str) -> String {
        let ticket = self.session.ticket(self.get("bucket"), key, version);
        link(&self.link("download", &["bucket"]), &[("key", key), ("version", version), ("ticket", &ticket)])
    }

    pub(crate) async fn status(&self) -> Result<StatusReply> {
        let status = self.client.admin(StatusRequest {}).await;
        if status.as_ref().err().is_none_or(Problem::is_denied) {
            self.session.may_see_health.store(status.is_ok(), Ordering::Relaxed);
        }
        status
    }

    /// The moment that the request is about, if its bucket is an alias.
    pub(crate) fn past(&self) -> Option<Alias> {
        Alias::parse(self.get("bucket"))
    }

    /// The S3 path of the bucket, followed by `query`.
    pub(crate) fn bucket(&self, query: &str) -> Result<String> {
        Ok(bucket_path(self.get("bucket"))? + query)
    }

    /// The same for the object, in the version that the request names.
    pub(crate) fn object(&self, query: &str) -> Result<String> {
        let path = object_path(&self.bucket("")?, self.get("key"))? + query;
        Ok(link(&path, &[("versionId", self.get("version"))]))
    }

    /// The beginning of a command of the AWS CLI, which would otherwise go to Amazon.
    pub(crate) fn aws(&self, command: &str) -> String {
        let region = if self.region == "us-east-1" {
            String::new()
        } else {
            format!(" --region {}", word(&self.region))
        };
        format!("aws --endpoint-url {}{region} {command}", word(&self.s3_url))
    }

    /// The same for an operation on this bucket.
    pub(crate) fn s3api(&self, operation: &str) -> String {
        self.aws(&format!("s3api {operation} --bucket {}", word(self.get("bucket"))))
    }

    /// A key or prefix of this bucket as a word of a command.
    pub(crate) fn uri(&self, key: &str) -> String {
        word(&format!("s3://{}/{key}", self.get("bucket")))
    }

    /// Ends a change: opens a page, which shows the message.
    pub(crate) fn done(&self, page: &str, message: impl ToString) -> Result<Reply> {
        self.done_with(page, &message.to_string(), &[])
    }

    pub(crate) fn done_with(&self, page: &str, message: &str, warnings: &[String]) -> Result<Reply> {
        *lock(&self.session.message) =
            html! { (format::notice("good", message)) (format::warnings(warnings)) };
        Ok(reply::navigate(page))
    }

    pub(crate) fn updated(&self, page: &str, message: &str, updated: Updated) -> Result<Reply> {
        self.done_with(
            page,
            if updated.changed { message } else { "Nothing changed: it was already so." },
            &updated.warnings,
        )
    }
}

/// The name is checked, so that it cannot lead elsewhere.
pub(crate) fn bucket_path(name: &str) -> Result<String> {
    match Alias::parse(name.trim()) {
        Some(alias) => Ok(format!("/{alias}")),
        None => Ok(format!("/{}", BucketName::parse(name.trim()).map_err(Problem::invalid)?)),
    }
}

pub(crate) fn object_path(bucket_path: &str, key: &str) -> Result<String> {
    let key = ObjectKey::parse(key).map_err(Problem::invalid)?;
    Ok(format!("{bucket_path}/{}", encoded(key.as_str()).replace("%2F", "/")))
}
