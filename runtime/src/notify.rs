//! Notifications to the service manager that started the process: datagrams, as in systemd's sd_notify(3).
//!
//! Owns only the transport. The caller decides what to send, and when.

use std::{
    ffi::OsStr,
    io,
    os::{
        linux::net::SocketAddrExt,
        unix::{
            ffi::OsStrExt,
            net::{SocketAddr, UnixDatagram},
        },
    },
};

#[derive(Clone, Debug)]
pub struct NotifySocket(SocketAddr);

impl NotifySocket {
    /// `name` is an absolute path or, with `@` in front, a name in the abstract namespace.
    pub fn named(name: &OsStr) -> io::Result<Self> {
        Ok(Self(match name.as_bytes() {
            [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
            [b'/', ..] => SocketAddr::from_pathname(name)?,
            _ => return Err(io::ErrorKind::Unsupported.into()),
        }))
    }

    /// Waits while the manager has too many unread messages; the caller sets the deadline. Each message uses
    /// a new socket, so that it also reaches a restarted manager.
    pub async fn send(&self, message: &str) -> io::Result<()> {
        let socket = UnixDatagram::unbound()?;
        socket.connect_addr(&self.0)?;
        socket.set_nonblocking(true)?;
        tokio::net::UnixDatagram::from_std(socket)?.send(message.as_bytes()).await?;
        Ok(())
    }
}

/// Microseconds of the system's monotonic clock, by which a manager tells an answer from an earlier one.
pub fn monotonic_micros() -> u64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    let (seconds, nanos) = (now.tv_sec.unsigned_abs(), now.tv_nsec.unsigned_abs());
    seconds * 1_000_000 + nanos / 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn messages_reach_sockets_of_both_kinds() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let hidden = format!("ashlar-test-{}", std::process::id());
        let of_file = UnixDatagram::bind(&path).unwrap();
        let of_name = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&hidden).unwrap()).unwrap();

        for (name, manager) in [(path.into_os_string(), of_file), (format!("@{hidden}").into(), of_name)] {
            NotifySocket::named(&name).unwrap().send("READY=1\nSTATUS=up").await.unwrap();
            let mut message = [0; 64];
            let len = manager.recv(&mut message).unwrap();
            assert_eq!(&message[..len], b"READY=1\nSTATUS=up", "{name:?}");
        }
        for bad in ["", "notify", "vsock:2:1"] {
            assert!(NotifySocket::named(OsStr::new(bad)).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_clock_is_that_of_the_system() {
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap();
        let uptime: f64 = uptime.split(' ').next().unwrap().parse().unwrap();
        let seconds = monotonic_micros() / 1_000_000;
        // Time asleep counts in the file alone.
        assert!(seconds > 0 && seconds as f64 <= uptime + 1.0, "{seconds} s, up for {uptime} s");
    }
}
