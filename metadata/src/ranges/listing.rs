//! Fills one page of a listing from consecutive ranges. Each owner says where its range ends, so no key is missed or
//! repeated however the ranges move.

use super::SplitBucket;
use ashlar_catalog::{
    MetadataError,
    query::{Answer, Query},
    ranges::planted::{Plant, planted},
    state::NOT_SHOWN,
};
use ashlar_types::{ListEntry, ListQuery, UploadQuery, VersionQuery, limits::PAGE_MAX};

/// The prefix, the marker and the page size of any of the three listings.
#[allow(clippy::wildcard_enum_match_arm, reason = "no other query is a listing")]
fn fields(query: &mut Query) -> Result<(&str, &str, &mut u32), MetadataError> {
    match query {
        Query::List { query: ListQuery { prefix, after, max_entries, .. }, .. }
        | Query::Versions { query: VersionQuery { prefix, key_after: after, max_entries, .. }, .. }
        | Query::Uploads { query: UploadQuery { prefix, key_after: after, max_entries, .. }, .. } => {
            Ok((prefix, after, max_entries))
        }
        Query::Past { query, .. } => fields(query),
        _ => Err(MetadataError::WrongAnswer),
    }
}

/// The number of entries, and whether the page is truncated.
#[allow(clippy::wildcard_enum_match_arm, reason = "no other answer is a page")]
fn extent(page: &Answer) -> (u32, bool) {
    let (entries, is_truncated) = match page {
        Answer::List(page) => (page.entries.len(), page.next.is_some()),
        Answer::Versions(page) => (page.entries.len(), page.next.is_some()),
        Answer::Uploads(page) => (page.uploads.len() + page.common_prefixes.len(), page.next.is_some()),
        _ => (0, false),
    };
    (u32::try_from(entries).unwrap_or(u32::MAX), is_truncated)
}

fn append(page: &mut Answer, more: Answer) {
    match (page, more) {
        (Answer::List(page), Answer::List(more)) => {
            page.entries.extend(more.entries);
            page.next = more.next;
        }
        (Answer::Versions(page), Answer::Versions(more)) => {
            page.entries.extend(more.entries);
            page.next = more.next;
        }
        (Answer::Uploads(page), Answer::Uploads(more)) => {
            page.uploads.extend(more.uploads);
            page.common_prefixes.extend(more.common_prefixes);
            page.next = more.next;
        }
        (page, more) => *page = more,
    }
}

/// Moves the marker behind the page's last entry. Returns whether that is a common prefix; `None`: there is no entry.
fn advance(query: &mut Query, page: &Answer) -> Option<bool> {
    let marker = |entry: &ListEntry| match entry {
        ListEntry::Object(info) => (info.key.as_str().to_owned(), Some(info.version_id)),
        ListEntry::CommonPrefix(prefix) => (prefix.clone(), None),
    };
    match (query, page) {
        (Query::Past { query, .. }, _) => advance(query, page),
        (Query::List { query, .. }, Answer::List(page)) => {
            let (after, version) = marker(page.entries.last()?);
            query.after = after;
            Some(version.is_none())
        }
        (Query::Versions { query, .. }, Answer::Versions(page)) => {
            (query.key_after, query.version_after) = marker(page.entries.last()?);
            Some(query.version_after.is_none())
        }
        (Query::Uploads { query, .. }, Answer::Uploads(page)) => {
            let upload = page.uploads.last().map(|last| (last.key.as_str().to_owned(), Some(last.upload)));
            let prefix = page.common_prefixes.last().map(|last| (last.clone(), None));
            (query.key_after, query.upload_after) =
                upload.into_iter().chain(prefix).max_by(|a, b| a.0.cmp(&b.0))?;
            Some(query.upload_after.is_none())
        }
        _ => None,
    }
}

/// Truncates the page at the query's marker.
fn truncate(page: &mut Answer, query: Query) {
    match (page, query) {
        (page, Query::Past { query, .. }) => truncate(page, *query),
        (Answer::List(page), Query::List { query, .. }) => page.next = Some(query.after),
        (Answer::Versions(page), Query::Versions { query, .. }) => {
            page.next = Some((query.key_after, query.version_after))
        }
        (Answer::Uploads(page), Query::Uploads { query, .. }) => {
            page.next = Some((query.key_after, query.upload_after))
        }
        _ => {}
    }
}

impl SplitBucket<'_> {
    pub(super) async fn list(&self, mut query: Query) -> Result<Answer, MetadataError> {
        let (prefix, after, wanted) = fields(&mut query)?;
        let mut from = prefix.max(after.strip_suffix(NOT_SHOWN).unwrap_or(after)).to_owned();
        let (wanted, mut page) = (PAGE_MAX.min(*wanted), Answer::NoSuchBucket);
        loop {
            let answer = self.ask_owner(&from, &query).await?;
            // Any other answer is about a bucket that was deleted meanwhile, or a moment that cannot be read.
            let Answer::Clipped(more, end) = answer else { return Ok(answer) };
            // A full page only looks for a further entry.
            if wanted > 0 && extent(&page).0 == wanted && extent(&more) != (0, false) {
                truncate(&mut page, query);
                return Ok(page);
            }
            append(&mut page, *more);
            let ((entries, is_truncated), ends_with_prefix) = (extent(&page), advance(&mut query, &page));
            let (prefix, after, limit) = fields(&mut query)?;
            let has_more = wanted > 0 && !is_truncated && !planted(Plant::ListingEndsWithRange);
            let Some(end) = end.filter(|end| has_more && end.starts_with(prefix)) else { return Ok(page) };
            // Ranges that lie within a common prefix are skipped.
            from =
                if ends_with_prefix == Some(true) { end.max(format!("{after}{}", char::MAX)) } else { end };
            *limit = (wanted - entries).max(1);
        }
    }
}
