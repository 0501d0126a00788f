//! ListObjectsV2: pages are continued by opaque tokens.

use super::{
    head_bucket::with_region,
    list_objects::list,
    listed_metadata,
    page::{Encoding, begin, object, owners, page_size, prefixes, versions},
};
use crate::{
    answer::Answer,
    call::Call,
    conformance::Difference,
    error::{ErrorCode, S3Error, S3Result},
    people::People,
};
use ashlar_types::{ListQuery, service::BucketInfo};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use std::borrow::Cow;

/// Begins every token, so that a later form can be told apart.
const TOKEN_FORM: &str = "1";
/// Followed by the bucket and the moment, because an alias can come to mean others between two pages.
const PAST_TOKEN_FORM: &str = "2";

pub(super) async fn handle(call: Call<'_>) -> S3Result<Answer> {
    let query = &call.query;
    let encoding = Encoding::parse(query)?;
    let max_entries = page_size(query, "max-keys")?;
    let prefix = query.get("prefix").unwrap_or_default();
    let delimiter = query.filled("delimiter").unwrap_or_default();
    let start_after = query.filled("start-after");
    let token = query.get("continuation-token");
    let fetch_owner = match query.filled("fetch-owner") {
        None | Some("false") => false,
        Some("true") => true,
        Some(other) => {
            return Err(S3Error::invalid_argument("fetch-owner", other, "fetch-owner is true or false"));
        }
    };
    let start = token_start(call.bucket());
    let after = match token {
        Some(token) if !(token.is_empty() && call.shared.config.has(Difference::EmptyToken)) => {
            continue_after(token, &start)?
        }
        _ => start_after.unwrap_or_default().to_owned(),
    };
    let page =
        list(&call, ListQuery { prefix: prefix.into(), delimiter: delimiter.into(), after, max_entries })
            .await?;

    let people = if fetch_owner { owners(&call, &page.entries).await? } else { People::default() };
    let (mut xml, _turn) = begin("ListBucketResult").await;
    xml.element("Name", call.shown_name()).element("Prefix", encoding.encode(prefix));
    xml.optional("ContinuationToken", token);
    // The token has taken its place.
    let start_after =
        start_after.filter(|_| token.is_none() || call.shared.config.has(Difference::StartAfterWithToken));
    xml.optional("StartAfter", start_after.map(|start| encoding.encode(start)));
    xml.element("KeyCount", page.entries.len()).element("MaxKeys", max_entries);
    if !delimiter.is_empty() {
        xml.element("Delimiter", encoding.encode(delimiter));
    }
    encoding.show(&mut xml);
    xml.element("IsTruncated", page.next.is_some());
    xml.optional(
        "NextContinuationToken",
        page.next.as_ref().map(|next| URL_SAFE_NO_PAD.encode(format!("{start}{next}"))),
    );
    for info in versions(&page.entries) {
        xml.open("Contents").text("Key", &encoding.encode(info.key.as_str()));
        object(&call, &mut xml, info);
        listed_metadata::show(&call, info, &mut xml);
        if fetch_owner {
            people.write(&mut xml, "Owner", &info.metadata.owner);
        }
        xml.close();
    }
    encoding.common_prefixes(&mut xml, prefixes(&page.entries));
    Ok(with_region(&call, Answer::xml(xml)))
}

fn token_start(bucket: &BucketInfo) -> Cow<'static, str> {
    let Some(past) = bucket.past else { return TOKEN_FORM.into() };
    let snapshot = past.snapshot.map(|number| number.to_string()).unwrap_or_default();
    format!("{PAST_TOKEN_FORM}{}.{}.{snapshot}:", bucket.id.0, past.time.0).into()
}

fn continue_after(token: &str, start: &str) -> S3Result<String> {
    let text = URL_SAFE_NO_PAD.decode(token).ok().and_then(|text| String::from_utf8(text).ok());
    text.as_deref().and_then(|text| text.strip_prefix(start)).map(str::to_owned).ok_or_else(|| {
        if start != TOKEN_FORM && text.as_ref().is_some_and(|text| text.starts_with(PAST_TOKEN_FORM)) {
            let why = "The listing began at another moment, or its snapshot was replaced. Start it again.";
            return S3Error::new(ErrorCode::InvalidMoment).message(why);
        }
        let error =
            S3Error::new(ErrorCode::InvalidArgument).message("The continuation token provided is incorrect");
        error.element("ArgumentName", "continuation-token")
    })
}
