//! A webhook on a simulated host. Now and then it refuses an event, or takes one and loses its answer.

use super::Versions;
use crate::{cluster::Cluster, machine::Failure};
use ashlar_runtime::sync::lock;
use std::{
    collections::BTreeSet,
    net::Ipv4Addr,
    sync::{Arc, Mutex},
};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use turmoil::net::{TcpListener, TcpStream};

const PORT: u16 = 80;

pub(crate) struct Receiver {
    pub(crate) name: &'static str,
    pub(crate) url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    is_down: bool,
    /// While it is set, the next new event is refused every time. It then has that event's id.
    refusal: Option<Option<String>>,
    requests: u64,
    /// Repetitions are recognised by the event's id alone.
    ids: BTreeSet<String>,
    received: Versions,
}

impl Receiver {
    pub(crate) fn start(cluster: &mut Cluster, name: &'static str) -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        let address = cluster.add_host(name, move || listen(Arc::clone(&shared)));
        Self { name, url: format!("http://{address}:{PORT}/"), state }
    }

    pub(crate) fn set_down(&self, is_down: bool) {
        lock(&self.state).is_down = is_down;
    }

    /// Begins or ends refusing one event, which counts as received.
    pub(crate) fn set_refusing(&self, is_refusing: bool) {
        lock(&self.state).refusal = is_refusing.then_some(None);
    }

    pub(crate) fn refused(&self) -> Option<String> {
        lock(&self.state).refusal.clone().flatten()
    }

    pub(crate) fn received(&self) -> Versions {
        lock(&self.state).received.clone()
    }

    pub(crate) fn check(&self, truth: &Versions) -> Result<(), Failure> {
        let received = self.received();
        match truth.keys().chain(received.keys()).find(|key| truth.get(*key) != received.get(*key)) {
            None => Ok(()),
            Some(key) => {
                let (committed, received) = (truth.get(key), received.get(key));
                Err(format!(
                    "{}: {key} has the versions {committed:?}, and the events {received:?}",
                    self.name
                )
                .into())
            }
        }
    }
}

async fn listen(state: Arc<Mutex<State>>) -> turmoil::Result {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        tokio::task::spawn_local(serve(BufReader::new(stream), Arc::clone(&state)));
    }
}

/// Ends with its connection.
async fn serve(mut stream: BufReader<TcpStream>, state: Arc<Mutex<State>>) -> Option<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            stream.read_line(&mut head).await.ok().filter(|len| *len > 0)?;
        }
        let header = |name| head.lines().find_map(|line| line.strip_prefix(name));
        let mut body = vec![0; header("content-length: ")?.parse().ok()?];
        stream.read_exact(&mut body).await.ok()?;
        let status = lock(&state).take(header("x-ashlar-event-id: ")?, &body)?;
        stream
            .write_all(format!("HTTP/1.1 {status} -\r\ncontent-length: 0\r\n\r\n").as_bytes())
            .await
            .ok()?;
    }
}

impl State {
    /// The status of the answer. `None`: the connection is closed instead.
    fn take(&mut self, id: &str, body: &[u8]) -> Option<u16> {
        self.requests += 1;
        if self.is_down {
            return None;
        }
        if self.requests.is_multiple_of(23) {
            return Some(500);
        }
        let event: serde_json::Value = serde_json::from_slice(body).ok()?;
        let field = |name| event["Records"][0]["s3"]["object"][name].as_str().map(str::to_owned);
        if self.ids.insert(id.to_owned()) {
            self.received.entry(field("key")?).or_default().push(field("versionId").unwrap_or_default());
            if let Some(refused @ None) = &mut self.refusal {
                *refused = Some(id.to_owned());
            }
        }
        if self.refusal.iter().flatten().any(|refused| refused == id) {
            return Some(422);
        }
        (!self.requests.is_multiple_of(37)).then_some(200)
    }
}
