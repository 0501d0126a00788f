//! The selected objects and folders of a listing, and long work on them.
//!
//! The browser asks for one short step after another, and holds the position and the counts. So the work needs no memory
//! on the node, passes the admission of S3 like any request, and stops when its dialog is closed.

use crate::{
    client::{Client, field},
    format::{counted, name, number},
    params::{decoded, link, query},
    problem::{Problem, Result},
    reply::{self, Reply},
    view::{self, form},
    visit::Visit,
};
use ashlar_s3api::replication::plain::encoded;
use maud::{Markup, html};

/// More than a page of a listing has.
const ITEMS_MAX: usize = 200;
/// The items that a dialog names.
const LISTED_MAX: usize = 5;
/// The failures that one step names.
const NAMED_MAX: usize = 20;
/// A selection that takes more listings to count has no total.
const COUNT_LISTINGS_MAX: usize = 10;

/// Encoded, because HTML changes the line breaks of a field. One that ends with a slash is a folder.
pub(super) fn item(key: &str) -> String {
    encoded(key)
}

pub(super) struct Selection {
    pub(super) bucket_path: String,
    pub(super) items: Vec<String>,
    /// The item at which the walk continues, and within a folder the token of its listing.
    index: usize,
    token: String,
}

pub(super) struct Entry {
    pub(super) key: String,
    /// `None`: it was selected itself, and not listed.
    pub(super) size: Option<u64>,
}

impl Selection {
    pub(super) fn of(visit: &Visit) -> Result<Self> {
        let items: Vec<_> = visit.params.all("item").map(decoded).collect();
        if items.is_empty() || items.len() > ITEMS_MAX || items.iter().any(String::is_empty) {
            return Err(Problem::invalid(format!("Select from 1 to {ITEMS_MAX} objects or folders.")));
        }
        Ok(Self {
            bucket_path: visit.bucket("")?,
            items,
            index: visit.number("index")?,
            token: visit.get("token").to_owned(),
        })
    }

    pub(super) fn is_done(&self) -> bool {
        self.index >= self.items.len()
    }

    pub(super) fn folders(&self) -> impl Iterator<Item = &String> {
        self.items.iter().filter(|item| item.ends_with('/'))
    }

    /// The next objects, of which there may be none although the walk is not done.
    pub(super) async fn next(&mut self, client: &Client, count: usize) -> Result<Vec<Entry>> {
        let rest = self.items.get(self.index..).unwrap_or_default();
        let Some(folder) = rest.first().filter(|item| item.ends_with('/')) else {
            let keys = rest.iter().take(count).take_while(|item| !item.ends_with('/'));
            let entries: Vec<_> = keys.map(|key| Entry { key: key.clone(), size: None }).collect();
            self.index += entries.len();
            return Ok(entries);
        };
        let target = format!("{}?list-type=2&encoding-type=url&max-keys={count}", self.bucket_path);
        let listed =
            client.get(link(&target, &[("prefix", folder), ("continuation-token", &self.token)])).await?;
        field(&listed, "NextContinuationToken").clone_into(&mut self.token);
        self.index += usize::from(self.token.is_empty());
        let entry =
            |entry| Entry { key: decoded(field(entry, "Key")), size: field(entry, "Size").parse().ok() };
        Ok(listed.children("Contents").map(entry).collect())
    }

    /// The address of the next step, if there is one.
    pub(super) fn continued(&self, action: &str) -> Option<String> {
        (!self.is_done()).then(|| self.position(action))
    }

    pub(super) fn position(&self, action: &str) -> String {
        link(action, &[("index", &self.index.to_string()), ("token", &self.token)])
    }

    /// For a dialog, whose form sends them again.
    pub(super) fn fields(&self) -> impl Iterator<Item = Markup> {
        self.items.iter().map(|key| form::hidden("item", &item(key)))
    }

    pub(super) fn described(&self) -> Markup {
        let folders = self.folders().count();
        html! {
            @match (&self.items[..], self.items.len() - folders) {
                ([one], 1) => strong { (name(one)) },
                ([one], _) => { "the folder " strong { (name(one)) } " and everything in it" }
                (_, 0) => { strong { (counted(folders, "folder")) } " and everything in them" }
                (_, objects) if folders == 0 => strong { (counted(objects, "object")) },
                (_, objects) => { strong { (counted(objects, "object")) " and " (counted(folders, "folder")) } ", with everything in them" }
            }
        }
    }

    /// The first items, if there are several.
    pub(super) fn names(&self) -> Markup {
        html! {
            @if self.items.len() > 1 {
                ul {
                    @for item in self.items.iter().take(LISTED_MAX) { li { (name(item)) } }
                    @if self.items.len() > LISTED_MAX { li { "and " (self.items.len() - LISTED_MAX) " more" } }
                }
            }
        }
    }

    /// One command for each item. `command` gets the item, and `--recursive` or nothing.
    pub(super) fn commands(&self, command: impl Fn(&str, &str) -> String) -> String {
        let lines = self
            .items
            .iter()
            .map(|item| command(item, if item.ends_with('/') { " --recursive" } else { "" }));
        Vec::from_iter(lines).join("\n")
    }
}

async fn count(visit: &Visit) -> Option<usize> {
    let (mut selection, mut count) = (Selection::of(visit).ok()?, 0);
    for _ in 0..COUNT_LISTINGS_MAX {
        count += selection.next(&visit.client, 1000).await.ok()?.len();
        if selection.is_done() {
            return Some(count);
        }
    }
    None
}

/// The field of a dialog that gives the progress its total, if the selected objects can be counted quickly.
pub(super) async fn total(visit: &Visit) -> Markup {
    form::hidden("total", &count(visit).await.unwrap_or(0).to_string())
}

/// An object whose work takes several steps.
pub(super) struct Unfinished {
    /// Encoded fields for the next step.
    pub(super) carried: String,
    /// The change that cleans up if the user stops.
    pub(super) abort: String,
    pub(super) progress: Markup,
}

/// The counts of all steps so far, and the failures of this one.
pub(super) struct Tally {
    done: u64,
    failed: u64,
    /// As counted before the first step; 0 if it is not known.
    total: u64,
    named: Vec<(String, String)>,
    /// Encoded fields for the next step, which may be too long for its address.
    carried: Vec<String>,
    pub(super) unfinished: Option<Unfinished>,
}

impl Tally {
    pub(super) fn of(visit: &Visit) -> Result<Self> {
        Ok(Self {
            done: visit.number("done")?,
            failed: visit.number("failed")?,
            total: visit.number("total")?,
            named: Vec::new(),
            carried: Vec::new(),
            unfinished: None,
        })
    }

    pub(super) fn carry(&mut self, field: &str, value: &str) {
        self.carried.push(query(&[(field, value)]));
    }

    pub(super) fn is_carrying(&self) -> bool {
        !self.carried.is_empty()
    }

    pub(super) fn add(&mut self, done: usize) {
        self.done = self.done.saturating_add(done as u64);
    }

    pub(super) fn fail(&mut self, key: &str, reason: &str) {
        self.failed = self.failed.saturating_add(1);
        self.named.extend((self.named.len() < NAMED_MAX).then(|| (key.to_owned(), reason.to_owned())));
    }

    /// Shows the progress and asks for the `next` step, or ends on `page`. `verb` is in the past tense.
    pub(super) fn reply(
        self,
        visit: &Visit,
        (verb, noun): (&str, &str),
        next: Option<String>,
        page: &str,
    ) -> Result<Reply> {
        let handled = self.done.saturating_add(self.failed);
        // Clients can add objects meanwhile, so the work may pass its total.
        let total = Some(self.total).filter(|total| next.is_some() && handled < *total);
        let summary = match total {
            Some(total) => format!("{verb} {} of {}.", number(self.done), counted(total, noun)),
            None => format!("{verb} {}.", counted(self.done, noun)),
        };
        if next.is_none() && self.failed == 0 && self.done > 0 {
            return visit.done(page, summary);
        }
        let next = next.map(|next| {
            link(&next, &[("done", &self.done.to_string()), ("failed", &self.failed.to_string())])
        });
        // If everything failed, the form stays for another try.
        let has_changed = next.is_some() || self.done > 0 || self.failed == 0;
        let unfinished = self.unfinished.as_ref();
        let carried =
            Vec::from_iter(self.carried.iter().chain(unfinished.map(|of| &of.carried)).cloned()).join("&");
        Ok(reply::markup(html! {
            div.stack data-changed[has_changed] data-next=[&next] data-carried=(carried) data-abort=[unfinished.map(|of| &of.abort)] {
                @if next.is_some() {
                    @if let Some(unfinished) = unfinished { (unfinished.progress) }
                    @if unfinished.is_none() || total != Some(1) { progress aria-label="Progress" value=[total.map(|_| handled)] max=[total] {} }
                    p data-stopped={ "Stopped before the end. " (summary) " The step that was running may have added to that." } { (summary) " Closing this dialog stops the work." }
                } @else if self.failed == 0 {
                    (view::notice("warn", &format!("Nothing changed: no {noun} was found.")))
                } @else {
                    p { (summary) }
                }
                @if self.failed > 0 { p.notice.bad { (number(self.failed)) " failed." } }
                ul.failures { @for (key, reason) in &self.named { li { strong { (name(key)) } ": " (reason) } } }
            }
        }))
    }
}
