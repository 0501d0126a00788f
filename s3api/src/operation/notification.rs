//! GetBucketNotificationConfiguration and PutBucketNotificationConfiguration.

use crate::{
    answer::Answer,
    call::{Call, Digest},
    error::S3Result,
    events::{rules, test_message},
    headers::text,
    xml::XmlWriter,
};
use futures_util::future::join_all;
use http::StatusCode;
use std::collections::BTreeMap;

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
    let rules::Configuration { rules, document, tested } = rules::read(&root, &targets, &*shared.env.rng)?;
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
    let document = (!rules.is_empty()).then_some(document);
    events.set_rules(call.bucket(), rules.into_iter().map(|(rule, ..)| rule).collect(), document).await?;
    Ok(Answer::empty(StatusCode::OK))
}
