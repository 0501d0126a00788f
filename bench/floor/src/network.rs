//! Bare loops over loopback TCP, with one blocking thread at each end.

use crate::{
    cipher::{Cipher, SEALED_BYTES},
    cpu::{SMALL_BYTES, STEP_BYTES, of_steps},
};
use anyhow::{Result, anyhow};
use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
};

const REQUEST_BYTES: usize = 512;

fn connected() -> Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let ends = (TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0);
    ends.0.set_nodelay(true)?;
    ends.1.set_nodelay(true)?;
    Ok(ends)
}

/// The CPU seconds per GiB of the sender and of the receiver.
fn transfer(
    wire_bytes: usize,
    prepare: impl Fn(&mut [u8]) -> Result<()> + Send,
    check: impl Fn(&mut [u8]) -> Result<()>,
) -> Result<[f64; 2]> {
    let (mut sender, mut receiver) = connected()?;
    let (mut sent, mut received) = (vec![7; wire_bytes], vec![0; wire_bytes]);
    std::thread::scope(|scope| {
        let sending = scope.spawn(move || {
            of_steps(STEP_BYTES, |_| {
                prepare(&mut sent)?;
                Ok(sender.write_all(&sent)?)
            })
        });
        let receiving = of_steps(STEP_BYTES, move |_| {
            receiver.read_exact(&mut received)?;
            check(&mut received)
        })?;
        Ok([sending.join().map_err(|_| anyhow!("the sender panicked"))??, receiving])
    })
}

pub(crate) fn plain() -> Result<[f64; 2]> {
    transfer(STEP_BYTES, |_| Ok(()), |_| Ok(()))
}

/// Encrypts records in place, sends them, decrypts them in place and computes their checksum. Both ends count.
pub(crate) fn encrypted() -> Result<f64> {
    let cipher = Cipher::new()?;
    Ok(transfer(SEALED_BYTES, |step| cipher.seal(step), |step| cipher.open(step))?.iter().sum())
}

/// One end of an exchange of a request for 4 KiB: a read and a write. One thread runs both ends, so neither waits.
pub(crate) fn small_answers() -> Result<f64> {
    let ((mut client, mut server), mut bytes) = (connected()?, [7; SMALL_BYTES]);
    let both = of_steps(SMALL_BYTES, |_| {
        client.write_all(&bytes[..REQUEST_BYTES])?;
        server.read_exact(&mut bytes[..REQUEST_BYTES])?;
        server.write_all(&bytes)?;
        Ok(client.read_exact(&mut bytes)?)
    })?;
    Ok(both / 2.0)
}
