//! Where a run works, and the names of its objects.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Of a value in a query, as signatures want it.
const VALUE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(crate) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, VALUE).to_string()
}

/// In one bucket.
#[derive(Clone, Debug)]
pub(crate) struct BucketPrefix {
    pub(crate) bucket: String,
    /// The bucket was made for the run.
    pub(crate) is_own: bool,
    pub(crate) prefix: String,
}

impl BucketPrefix {
    /// Below a prefix of `bucket`, or in so many buckets of the run's own.
    pub(crate) fn all(bucket: Option<&str>, buckets: usize, random: u64) -> Vec<Self> {
        let name = format!("ashlar-bench-{random:016x}");
        let own = |bucket| Self { bucket, is_own: true, prefix: String::new() };
        match bucket {
            Some(bucket) => {
                vec![Self { bucket: bucket.to_owned(), is_own: false, prefix: format!("{name}/") }]
            }
            None if buckets == 1 => vec![own(name)],
            None => (0..buckets).map(|number| own(format!("{name}-{number}"))).collect(),
        }
    }

    /// One that is there before the run, for all clients to read.
    pub(crate) fn shared(&self, number: u64) -> String {
        format!("{}shared/{number:010}", self.prefix)
    }

    pub(crate) fn shared_prefix(&self) -> String {
        format!("{}shared/", self.prefix)
    }

    /// One that a client writes.
    pub(crate) fn own(&self, client: usize, number: u64) -> String {
        format!("{}client-{client:05}/{number:010}", self.prefix)
    }

    /// Keys of a run need no encoding in a path.
    pub(crate) fn path(&self, key: &str) -> String {
        format!("/{}/{key}", self.bucket)
    }

    pub(crate) fn bucket_path(&self) -> String {
        format!("/{}", self.bucket)
    }
}
