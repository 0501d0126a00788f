//! A model of another S3 store with one versioned bucket. The last write to arrive is the current version.
//!
//! Now and then it is slow, refuses a write, answers 200 without storing it, or stores it and loses the reply.

use crate::cluster::Cluster;
use ashlar_runtime::sync::lock;
use ashlar_sim::world::{Seed, Trace};
use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use turmoil::net::{TcpListener, TcpStream};

const PORT: u16 = 80;

pub(super) struct Foreign {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

struct State {
    random: Seed,
    trace: Trace,
    /// The bytes of each key that is not deleted.
    current: BTreeMap<String, Vec<u8>>,
    /// The tags and locks that were put, by key and query.
    documents: BTreeMap<String, String>,
}

impl Foreign {
    pub(super) fn start(cluster: &mut Cluster, random: Seed) -> Self {
        let state = Arc::new(Mutex::new(State {
            random,
            trace: cluster.shared.trace.clone(),
            current: BTreeMap::new(),
            documents: BTreeMap::new(),
        }));
        let shared = Arc::clone(&state);
        let address = cluster.add_host("foreign", move || listen(Arc::clone(&shared)));
        Self { url: format!("http://{address}:{PORT}"), state }
    }

    pub(super) fn get(&self, key: &str) -> Option<Vec<u8>> {
        lock(&self.state).current.get(key).cloned()
    }
}

async fn listen(state: Arc<Mutex<State>>) -> turmoil::Result {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?;
    loop {
        tokio::task::spawn_local(serve(BufReader::new(listener.accept().await?.0), Arc::clone(&state)));
    }
}

#[allow(clippy::disallowed_methods, reason = "this host is no node, and tokio's time is the simulation's")]
async fn serve(mut stream: BufReader<TcpStream>, state: Arc<Mutex<State>>) -> Option<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            stream.read_line(&mut head).await.ok().filter(|len| *len > 0)?;
        }
        let len = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; len.unwrap_or(0)];
        stream.read_exact(&mut body).await.ok()?;
        // A slow request ends with its connection, as an upload that is cut off does.
        if lock(&state).random.chance(3)
            && tokio::time::timeout(Duration::from_secs(3), stream.read_u8()).await.is_ok()
        {
            return None;
        }
        let mut words = head.split(' ');
        let (status, headers, body) = lock(&state).answer(words.next()?, words.next()?, body)?;
        stream
            .write_all(
                format!("HTTP/1.1 {status} -\r\n{headers}content-length: {}\r\n\r\n{body}", body.len())
                    .as_bytes(),
            )
            .await
            .ok()?;
    }
}

impl State {
    /// `None`: the connection is closed instead.
    fn answer(&mut self, method: &str, target: &str, body: Vec<u8>) -> Option<(u16, String, String)> {
        let (key, bare) =
            (target.rsplit('/').next()?.to_owned(), |status| Some((status, String::new(), String::new())));
        let len = body.len();
        match (method, self.random.below(200)) {
            ("GET", _) if key.contains("versionId=") => {
                let code =
                    if key.contains("?tagging") { "NoSuchTagSet" } else { "NoSuchObjectLockConfiguration" };
                return Some(match self.documents.get(&key) {
                    Some(document) => (200, String::new(), document.clone()),
                    None => (404, String::new(), format!("<Error><Code>{code}</Code></Error>")),
                });
            }
            ("GET", _) => {
                return Some((
                    200,
                    String::new(),
                    "<Configuration><Status>Enabled</Status></Configuration>".into(),
                ));
            }
            ("HEAD", _) => return bare(if self.current.contains_key(&key) { 200 } else { 404 }),
            ("POST", _) => return bare(400),
            _ if key.contains('?') => {
                self.documents.insert(key, String::from_utf8(body).ok()?);
                return bare(200);
            }
            (_, 0) => return bare(200),
            (_, 1) => return bare(500),
            ("PUT", _) => self.current.insert(key, body),
            _ => self.current.remove(&key),
        };
        let id = (!self.random.chance(1)).then(|| self.random.number());
        self.trace.event(format_args!("the foreign store takes {method} {target}, {len} bytes, as {id:?}"));
        id.map(|id| (200, format!("x-amz-version-id: {id}\r\n"), String::new()))
    }
}
