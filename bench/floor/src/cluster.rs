//! A node of a bare cluster of three, which `bench/race --peer floor=PROGRAM` loads with its GETs of 1 and 64 MiB.
//!
//! The bare loops have one stream, whose bytes stay in the CPU cache. This cluster does the same steps for many clients:
//! it reads four shards from the page cache, verifies them, encrypts two on their way between nodes, and decodes.
//! It has no signatures, metadata, budgets or deadlines, and it keeps only the length of the last upload.

use crate::{
    cipher::{Cipher, SEALED_BYTES},
    cpu::{STEP_BYTES, UNIT_BYTES},
};
use anyhow::{Context, Result, ensure};
use ashlar_erasure::{Codec, DecodePlan, SlotSet};
use ashlar_hashing::crc64nvme;
use ashlar_runtime::sync::lock;
use std::{
    fs::File,
    hint::black_box,
    io::{IoSlice, Write},
    os::unix::fs::FileExt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    sync::{Semaphore, mpsc},
};

/// The bytes of a piece: one step of each of four shards.
const PIECE_BYTES: u32 = 1 << 20;
/// The number of pieces that the race reads. A node has two shards of each.
const PIECES: u32 = 1024;
/// The fastest of the settings that were tried: reads at a time, and unsent bytes in a client's socket.
/// Requesting pieces further ahead is slower.
const READS_MAX: usize = 8;
const UNSENT_MAX: u32 = 256 << 10;

struct Node {
    shards: File,
    crc64: u64,
    cipher: Cipher,
    codec: Codec,
    plan: DecodePlan,
    buffers: Mutex<Vec<Vec<u8>>>,
    /// The ports of the other nodes, and idle connections to both.
    ports: [u16; 2],
    links: Mutex<Vec<[TcpStream; 2]>>,
    reads: Semaphore,
    /// The number of pieces of every object, from the length of the last upload.
    pieces: AtomicU32,
}

/// Node 0 serves HTTP on `port`, and the others serve shards on the following ports. Each writes its shards into the
/// working directory.
pub(crate) fn serve(number: u16, port: u16) -> Result<()> {
    let (shard, codec) = (vec![7; STEP_BYTES], Codec::new(4, 2)?);
    let mut shards = File::create_new("shards").context("cannot create the file `shards`")?;
    (0..2 * PIECES).try_for_each(|_| shards.write_all(&shard))?;
    shards.sync_data()?;
    let node = Arc::new(Node {
        shards,
        crc64: crc64nvme(&shard),
        cipher: Cipher::new()?,
        plan: codec.plan(SlotSet::of(&[0, 1, 2, 4]), SlotSet::of(&[3]))?,
        codec,
        buffers: Mutex::default(),
        ports: [port + 1, port + 2],
        links: Mutex::default(),
        reads: Semaphore::new(READS_MAX),
        pieces: AtomicU32::new(1),
    });
    Runtime::new()?.block_on(async {
        let listener = TcpListener::bind(("127.0.0.1", port + number)).await?;
        loop {
            let (node, (stream, _)) = (Arc::clone(&node), listener.accept().await?);
            stream.set_nodelay(true)?;
            // An error closes the connection, which the client counts.
            match number {
                0 => tokio::spawn(async move { node.serve_client(stream).await }),
                _ => tokio::spawn(async move { node.serve_shards(stream).await }),
            };
        }
    })
}

impl Node {
    fn buffer(&self) -> Vec<u8> {
        lock(&self.buffers).pop().unwrap_or_else(|| vec![0; SEALED_BYTES])
    }

    fn read(&self, shard: u32) -> Result<Vec<u8>> {
        let mut buffer = self.buffer();
        self.shards.read_exact_at(&mut buffer[..STEP_BYTES], u64::from(shard) * STEP_BYTES as u64)?;
        ensure!(crc64nvme(&buffer[..STEP_BYTES]) == self.crc64, "the drive returned other bytes");
        Ok(buffer)
    }

    async fn serve_shards(&self, mut stream: TcpStream) -> Result<()> {
        loop {
            let mut shard = self.read(stream.read_u32().await?)?;
            self.cipher.seal(&mut shard)?;
            stream.write_all(&shard).await?;
            lock(&self.buffers).push(shard);
        }
    }

    async fn serve_client(self: Arc<Self>, stream: TcpStream) -> Result<()> {
        #[cfg(target_os = "linux")]
        socket2::SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_MAX)?;
        let mut stream = BufReader::new(stream);
        loop {
            let Some(object) = self.read_request(&mut stream).await? else {
                stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await?;
                continue;
            };
            let (pieces, (out, mut ready)) = (self.pieces.load(Relaxed), mpsc::channel(1));
            let fetch = Arc::clone(&self).fetch(object, pieces, out);
            if pieces == 1 {
                fetch.await?;
            } else {
                tokio::spawn(fetch);
            }
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", pieces * PIECE_BYTES);
            let mut head = head.as_bytes();
            for _ in 0..pieces {
                let shards = ready.recv().await.context("a read has failed")?;
                for at in (0..STEP_BYTES).step_by(UNIT_BYTES) {
                    let [a, b, c, d] = shards.each_ref().map(|shard| &shard[at..at + UNIT_BYTES]);
                    let mut row = &mut [std::mem::take(&mut head), a, b, c, d].map(IoSlice::new)[..];
                    while !row.is_empty() {
                        let sent = stream.write_vectored(row).await?;
                        IoSlice::advance_slices(&mut row, sent);
                    }
                }
                lock(&self.buffers).extend(shards);
            }
        }
    }

    /// Sends the four data shards of each piece to `out`.
    async fn fetch(self: Arc<Self>, object: u32, pieces: u32, out: mpsc::Sender<[Vec<u8>; 4]>) -> Result<()> {
        let _read = self.reads.acquire().await?;
        let idle = lock(&self.links).pop();
        let mut links = match idle {
            Some(links) => links,
            None => [connect(self.ports[0]).await?, connect(self.ports[1]).await?],
        };
        let shard_of = |piece| 2 * (object.wrapping_mul(pieces).wrapping_add(piece) % PIECES);
        for piece in 0..pieces {
            for link in &mut links {
                link.write_u32(shard_of(piece)).await?;
            }
            let room = out.reserve().await?;
            let (first, second) = (self.receive(&mut links[0]).await?, self.receive(&mut links[1]).await?);
            let mut shards = [first, second, self.read(shard_of(piece))?, self.read(shard_of(piece) + 1)?];
            // A third of the shards are parity, so three objects need two decodings.
            if !object.is_multiple_of(3) {
                let mut decoded = self.buffer();
                let sources = shards.each_ref().map(|shard| &shard[..STEP_BYTES]);
                self.codec.reconstruct(&self.plan, &sources, &mut [&mut decoded[..STEP_BYTES]])?;
                black_box(crc64nvme(&decoded[..STEP_BYTES]));
                lock(&self.buffers).push(std::mem::replace(&mut shards[3], decoded));
            }
            room.send(shards);
        }
        lock(&self.links).push(links);
        Ok(())
    }

    /// Returns the number in the key if the request is a GET of an object of `ashlar bench`.
    async fn read_request(&self, stream: &mut BufReader<TcpStream>) -> Result<Option<u32>> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(stream.read_line(&mut head).await? > 0, "the client has closed the connection");
        }
        let after = |text| head.split_once(text).and_then(|(_, rest)| rest.split_whitespace().next());
        if let Some(len) = after("\ncontent-length:") {
            let len: u32 = len.parse()?;
            tokio::io::copy(&mut stream.take(len.into()), &mut tokio::io::sink()).await?;
            if len >= PIECE_BYTES {
                self.pieces.store(len / PIECE_BYTES, Relaxed);
            }
        }
        Ok(after("shared/").filter(|_| head.starts_with("GET ")).and_then(|number| number.parse().ok()))
    }

    async fn receive(&self, link: &mut TcpStream) -> Result<Vec<u8>> {
        // The buffer is taken last, so that it is the one in the CPU cache.
        link.readable().await?;
        let mut shard = self.buffer();
        link.read_exact(&mut shard).await?;
        self.cipher.open(&mut shard)?;
        Ok(shard)
    }
}

async fn connect(port: u16) -> Result<TcpStream> {
    let stream = TcpStream::connect(("127.0.0.1", port)).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}
