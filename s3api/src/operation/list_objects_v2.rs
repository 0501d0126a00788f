//! ListObjectsV2: pages are continued by opaque tokens.

use super::{
    head_bucket::with_region,
    list_objects::list,
    listed_metadata,
    page::{Encoding, object, owners, page_size, prefixes, versions},
};
use crate::{
    answer::Answer,
    call::Call,
    conformance::Difference,
    error::{ErrorCode, S3Error, S3Result},
    people::People,
    xml::XmlWriter,
};
use ashlar_types::ListQuery;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

/// Begins every token, so that a later form can be told apart.
const TOKEN_FORM: &str = "1";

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
    let after = match token {
        Some(token) if !(token.is_empty() && call.shared.config.has(Difference::EmptyToken)) => {
            continue_after(token)?
        }
        _ => start_after.unwrap_or_default().to_owned(),
    };
    let page =
        list(&call, ListQuery { prefix: prefix.into(), delimiter: delimiter.into(), after, max_entries })
            .await?;

    let people = if fetch_owner { owners(&call, &page.entries).await? } else { People::default() };
    let mut xml = XmlWriter::of_keys("ListBucketResult");
    xml.element("Name", call.bucket_name()).element("Prefix", encoding.encode(prefix));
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
        page.next.as_ref().map(|next| URL_SAFE_NO_PAD.encode(format!("{TOKEN_FORM}{next}"))),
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

fn continue_after(token: &str) -> S3Result<String> {
    let text = URL_SAFE_NO_PAD.decode(token).ok().and_then(|text| String::from_utf8(text).ok());
    text.as_deref().and_then(|text| text.strip_prefix(TOKEN_FORM)).map(str::to_owned).ok_or_else(|| {
        let error =
            S3Error::new(ErrorCode::InvalidArgument).message("The continuation token provided is incorrect");
        error.element("ArgumentName", "continuation-token")
    })
}
