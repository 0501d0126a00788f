//! Downloads a selection as a ZIP file, which streams through the node one object at a time.

use super::selection::{Entry, Selection};
use crate::{
    client::{Client, full},
    format::{counted, size, word},
    guard,
    params::link,
    problem::{Problem, Result},
    reply::{self, Reply},
    session::hash,
    view::form,
    visit::{Visit, object_path},
};
use ashlar_runtime::{ClockExt, sync::lock};
use ashlar_s3api::{
    ResponseBody, auth::sign::SignedPayload, document_memory::Charge, http_date, replication::plain::encoded,
};
use ashlar_types::ObjectError;
use bytes::Bytes;
use futures_util::stream;
use http::{HeaderMap, Request};
use http_body_util::BodyExt;
use maud::html;
use std::{
    collections::VecDeque,
    io::{self, Write},
    sync::{Arc, Mutex},
    time::Duration,
};
use zip::{
    CompressionMethod, DateTime, ZipWriter,
    write::{SimpleFileOptions, StreamWriter},
};

/// The index at the end of the file stays in memory until then. This is enough for about 10,000 objects.
pub(crate) const INDEX_BYTES_MAX: u64 = 4 << 20;
const LISTED_AT_ONCE: usize = 250;
const TURN_TIME_MAX: Duration = Duration::from_millis(100);
const FAILURES_FILE: &str = "NOT-INCLUDED.txt";
const TOO_MANY: &str = "A ZIP file can have about 10,000 objects. Select fewer, or use `aws s3 sync`.";

fn index_bytes(key: &str) -> u64 {
    320 + 2 * key.len() as u64
}

/// Binds the ticket to what was selected.
fn digest(selection: &Selection) -> String {
    hash(&format!("{:?}", selection.items))
}

/// Counts the objects, so that a selection that is too large fails before the download begins.
pub(super) async fn offer(visit: &Visit) -> Result<Reply> {
    let (mut selection, mut count, mut bytes, mut index) = (Selection::of(visit)?, 0_u64, Some(0), 0);
    while !selection.is_done() {
        for entry in selection.next(&visit.client, 1000).await? {
            (count, index) = (count + 1, index + index_bytes(&entry.key));
            bytes = bytes.zip(entry.size).map(|(sum, size)| sum + size);
        }
        if index > INDEX_BYTES_MAX {
            return Err(Problem::invalid(TOO_MANY));
        }
    }
    if count == 0 {
        return Err(Problem::invalid("The selection has no objects any more. Reload the page."));
    }
    let digest = digest(&selection);
    let ticket = visit.session.ticket(visit.get("bucket"), "", &digest);
    let action =
        link(&visit.link("zip", &["bucket", "prefix"]), &[("selection", &digest), ("ticket", &ticket)]);
    let target = |item: &str| {
        word(&format!("./{}", file_name(item.strip_prefix(visit.get("prefix")).unwrap_or(item), 0)))
    };
    let commands = selection
        .commands(|item, flag| format!("{} {} {}{flag}", visit.aws("s3 cp"), visit.uri(item), target(item)));
    Ok(reply::markup(html! {
        dialog aria-label="Download as ZIP" {
            h2 { "Download as ZIP" }
            form.stack method="post" action=(action) data-download {
                p {
                    "The file has " strong { (counted(count, "object")) } @if let Some(bytes) = bytes { " with " (size(bytes)) } ". "
                    "Any that you cannot read are listed in its " (FAILURES_FILE) "."
                }
                @for field in selection.fields() { (field) }
                div.actions.buttons { button type="button" data-close { "Cancel" } button.primary { "Download" } }
                (form::command(commands))
            }
        }
    }))
}

/// The bytes that the writer has produced, and the browser has not got yet.
#[derive(Clone, Default)]
struct Output(Arc<Mutex<Vec<u8>>>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        lock(&self.0).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Archive {
    client: Client,
    selection: Selection,
    prefix: String,
    listed: VecDeque<Entry>,
    /// The object that is being added.
    body: Option<ResponseBody>,
    /// `None` after the end.
    writer: Option<ZipWriter<StreamWriter<Output>>>,
    output: Output,
    index_bytes: u64,
    failures: String,
    _memory: Charge,
}

/// A name that cannot leave the folder in which it is unpacked. A changed one gets a number, so that it stays unique.
fn file_name(key: &str, number: u64) -> String {
    let (path, end) = key.strip_suffix('/').map_or((key, ""), |path| (path, "/"));
    let safe = |part: &str| match part {
        "" | "." | ".." => "_".to_owned(),
        _ => part.replace(|sign: char| sign == '\\' || sign.is_control(), "_"),
    };
    let mut name = Vec::from_iter(path.split('/').map(safe)).join("/");
    if name.get(1..2) == Some(":") {
        name.replace_range(1..2, "_");
    }
    if name == path && name != FAILURES_FILE {
        return name + end;
    }
    let extension = name.rfind(['.', '/']).filter(|at| name[*at..].starts_with('.')).unwrap_or(name.len());
    format!("{} ({number}){}{end}", &name[..extension], &name[extension..])
}

fn options(headers: &HeaderMap) -> SimpleFileOptions {
    let modified = http_date::parse_http(guard::text(headers, "last-modified")).unwrap_or_default().rfc3339();
    let part = |at: usize| modified.get(at..at + 2).and_then(|digits| digits.parse().ok()).unwrap_or(0);
    let year = modified.get(..4).and_then(|digits| digits.parse().ok()).unwrap_or(0);
    let time = DateTime::from_date_and_time(year, part(5), part(8), part(11), part(14), part(17))
        .unwrap_or_default();
    let is_large =
        guard::text(headers, "content-length").parse().is_ok_and(|len: u64| len >= u64::from(u32::MAX));
    SimpleFileOptions::default()
        .compression_method(CompressionMethod::Stored)
        .last_modified_time(time)
        .large_file(is_large)
}

impl Archive {
    /// `None` at the end.
    async fn next_piece(&mut self) -> anyhow::Result<Option<Bytes>> {
        while lock(&self.output.0).is_empty() && self.writer.is_some() {
            self.advance().await?;
        }
        Ok(Some(Bytes::from(std::mem::take(&mut *lock(&self.output.0)))).filter(|piece| !piece.is_empty()))
    }

    async fn advance(&mut self) -> anyhow::Result<()> {
        let failed = |problem: Problem| anyhow::anyhow!(problem.message);
        let Some(writer) = &mut self.writer else { return Ok(()) };
        if let Some(body) = &mut self.body {
            match body.frame().await.transpose()? {
                Some(frame) => writer.write_all(&frame.into_data().unwrap_or_default())?,
                None => self.body = None,
            }
        } else if let Some(Entry { key, size }) = self.listed.pop_front() {
            self.index_bytes += index_bytes(&key);
            anyhow::ensure!(self.index_bytes <= INDEX_BYTES_MAX, TOO_MANY);
            let name = file_name(key.strip_prefix(&self.prefix).unwrap_or(&key), self.index_bytes);
            if key.ends_with('/') && size == Some(0) {
                return Ok(writer.add_directory(name, options(&HeaderMap::new()))?);
            }
            let request = Request::get(object_path(&self.selection.bucket_path, &key).map_err(failed)?);
            match self.client.stream(request, full(Bytes::new()), SignedPayload::Unsigned).await {
                Ok(reply) => {
                    let name = name
                        .strip_suffix('/')
                        .map_or_else(|| name.clone(), |name| format!("{name}/_ ({})", self.index_bytes));
                    writer.start_file(name, options(reply.headers()))?;
                    self.body = Some(reply.into_body());
                }
                Err(problem) if problem.status.is_client_error() && !problem.is_of_keys() => {
                    self.failures += &format!("{}: {}\n", key.escape_debug(), problem.code);
                }
                Err(problem) => return Err(failed(problem)),
            }
        } else if !self.selection.is_done() {
            self.listed = self.selection.next(&self.client, LISTED_AT_ONCE).await.map_err(failed)?.into();
        } else {
            if !self.failures.is_empty() {
                writer.start_file(FAILURES_FILE, options(&HeaderMap::new()))?;
                writer.write_all(self.failures.as_bytes())?;
            }
            self.writer.take().map(ZipWriter::finish).transpose()?;
        }
        Ok(())
    }
}

/// A failure of the cluster ends the connection, so the browser reports an incomplete download.
pub(crate) async fn download(visit: &Visit, mut memory: Charge) -> Result<Reply> {
    let selection = Selection::of(visit)?;
    if !guard::is_same(&digest(&selection), visit.get("selection")) {
        return Err(Problem::invalid("The link is for another selection."));
    }
    let Ok(Ok(())) = visit.client.clock.timeout(TURN_TIME_MAX, memory.hold(INDEX_BYTES_MAX)).await else {
        return Err(Problem::unavailable(
            "Too many ZIP files are being downloaded. Try again when one has ended.",
        ));
    };
    let name = if let [one] = &selection.items[..] { one } else { visit.get("prefix") };
    let name = name.rsplit('/').find(|part| !part.is_empty()).unwrap_or(visit.get("bucket"));
    let (disposition, output) =
        (format!("attachment; filename*=UTF-8''{}.zip", encoded(name)), Output::default());
    let archive = Archive {
        client: visit.client.clone(),
        selection,
        prefix: visit.get("prefix").to_owned(),
        listed: VecDeque::new(),
        body: None,
        writer: Some(ZipWriter::new_stream(output.clone()).set_auto_large_file()),
        output,
        index_bytes: 0,
        failures: String::new(),
        _memory: memory,
    };
    let pieces = stream::try_unfold(archive, |mut archive| async move {
        let piece =
            archive.next_piece().await.map_err(|_| ObjectError::Unavailable("the ZIP file is incomplete"))?;
        Ok(piece.map(|piece| (piece, archive)))
    });
    let reply = reply::with(
        Reply::new(ResponseBody::unrecorded_stream(Box::pin(pieces))),
        "content-type",
        "application/zip",
    );
    Ok(reply::with(
        reply::with(reply, "content-disposition", &disposition),
        "content-security-policy",
        guard::SANDBOX,
    ))
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_name_leaves_its_folder() {
        let keys = ["a/b.txt", "a/", "../x", "/etc/x", "a\\..\\x", "C:/x", "a/../", "NOT-INCLUDED.txt"];
        let names = [
            "a/b.txt",
            "a/",
            "_/x (7)",
            "_/etc/x (7)",
            "a_. (7)._x",
            "C_/x (7)",
            "a/_ (7)/",
            "NOT-INCLUDED (7).txt",
        ];
        assert_eq!(keys.map(|key| super::file_name(key, 7)), names);
    }
}
