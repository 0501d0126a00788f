//! GetBucketNotificationConfiguration and PutBucketNotificationConfiguration.

use crate::{
    answer::Answer,
    call::{Call, Digest},
    error::S3Result,
    events::{rules, test_message},
    headers::{plain, text},
    xml::XmlWriter,
};
use ashlar_types::Feature;
use futures_util::future::join_all;
use http::StatusCode;
use std::collections::{BTreeMap, BTreeSet};

pub(super) async fn get(call: Call<'_>) -> S3Result<Answer> {
    let document = match call.shared.events() {
        Ok(events) => events.document(call.bucket()).await?,
        Err(_) => None,
    };
    Ok(document
        .map_or_else(|| Answer::xml(XmlWriter::new(rules::ROOT)), |text| Answer::document(text.into_bytes())))
}

pub(super) async fn put(mut call: Call<'_>) -> S3Result<Answer> {
    let root = call.xml(Digest::Optional).await?;
    let shared = call.shared;
    let events = match shared.events() {
        Err(_) if root.elements().is_empty() => return Ok(Answer::empty(StatusCode::OK)),
        events => events?,
    };
    let targets = events.targets().await?;
    let rules::Configuration { rules, document, tested, mut warnings } =
        rules::read(&root, &targets, &*shared.env.rng)?;
    if !text(&call.headers, "x-amz-skip-destination-validation")?
        .is_some_and(|skip| skip.eq_ignore_ascii_case("true"))
    {
        let test = test_message(
            call.bucket_name().as_str(),
            shared.env.clock.wall(),
            call.request_id,
            &shared.config.host_id,
        );
        let used: BTreeMap<_, _> =
            rules.iter().map(|(_, target, shown)| (target.name.as_str(), shown)).collect();
        let tests = used.keys().map(|name| events.test(name, tested.contains(name).then(|| test.clone())));
        let results = join_all(tests.collect::<Vec<_>>()).await;
        let mut failed = Vec::new();
        for ((name, shown), result) in used.into_iter().zip(results) {
            if let Err(error) = result {
                tracing::warn!(
                    target_name = name,
                    error,
                    "a target failed the test of a notification configuration"
                );
                failed.push((
                    shown.clone(),
                    format!(
                        "The destination did not accept a test event; `ashlar target test {name}` shows why"
                    ),
                ));
            }
        }
        if !failed.is_empty() {
            return Err(rules::invalid_destinations(failed));
        }
    }
    if shared.require(Feature::OutsideServices).is_err() && rules.iter().any(|(rule, ..)| !rule.is_plain()) {
        warnings.insert("below feature level 6, *, % and + in a filter match only themselves".to_owned());
    }
    let document = (!rules.is_empty()).then_some(document);
    events.set_rules(call.bucket(), rules.into_iter().map(|(rule, ..)| rule).collect(), document).await?;
    Ok(with_warnings(call.bucket_name().as_str(), &warnings))
}

/// S3 has no place for warnings. The limits keep the head within what proxies accept.
fn with_warnings(bucket: &str, warnings: &BTreeSet<String>) -> Answer {
    let mut answer = Answer::empty(StatusCode::OK);
    for warning in warnings.iter().take(10) {
        let warning: String = warning.escape_default().take(200).collect();
        tracing::warn!(bucket, warning, "a part of a notification configuration has no effect");
        answer.headers.append("x-ashlar-warning", plain(warning));
    }
    answer
}
