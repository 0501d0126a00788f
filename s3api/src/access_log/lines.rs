//! The queue of finished lines from requests to the log writer.
//!
//! Requests never wait for it: when it is full, a line is dropped and counted.

use super::line::{AccessLogFormat, Line};
use crate::metrics;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Lines that wait for their writer: 1 MiB of usual ones, 32 MiB of the longest.
const LINES_MAX: usize = 4096;
/// Lines are written together up to about this length.
const BATCH_LEN: usize = 64 << 10;

/// Takes lines; clones share the way.
#[derive(Clone, Debug)]
pub struct AccessLog {
    format: AccessLogFormat,
    node: Arc<str>,
    lines: mpsc::Sender<String>,
}

/// Gives lines to their writer.
#[derive(Debug)]
pub struct AccessLines {
    node: Arc<str>,
    lines: mpsc::Receiver<String>,
}

impl AccessLog {
    /// `node`: label of metrics.
    pub fn new(format: AccessLogFormat, node: Arc<str>) -> (Self, AccessLines) {
        let (sender, receiver) = mpsc::channel(LINES_MAX);
        (Self { format, node: Arc::clone(&node), lines: sender }, AccessLines { node, lines: receiver })
    }

    pub(super) fn write(&self, line: &Line<'_>) {
        if self.lines.try_send(line.text(self.format)).is_err() {
            metrics::lines_dropped(&self.node, 1);
        }
    }
}

impl AccessLines {
    /// Waits for lines, appends them to `batch`, each with its end, and returns their number; 0: there will be no more.
    /// Cancel-safe.
    pub async fn next(&mut self, batch: &mut Vec<u8>) -> u64 {
        let mut count = 0;
        let mut next = self.lines.recv().await;
        while let Some(line) = next {
            batch.extend_from_slice(line.as_bytes());
            count += 1;
            next = if batch.len() < BATCH_LEN { self.lines.try_recv().ok() } else { None };
        }
        count
    }

    /// Lines could not be written.
    pub fn lost(&self, lines: u64) {
        metrics::lines_dropped(&self.node, lines);
    }
}
