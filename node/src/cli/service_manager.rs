//! Notifications to the service manager: ready, reloading, stopping, a status line and watchdog pings.
//!
//! The manager passes its socket in the environment; without one, nothing is sent. Failures are logged and
//! have no other effect. The protocol is in systemd's sd_notify(3) and sd_watchdog_enabled(3).

use ashlar_runtime::{ClockExt, Env, NotifySocket, TaskHandle, notify::monotonic_micros};
use std::{ffi::OsStr, time::Duration};

/// Interval between status messages, unless the watchdog needs them sooner.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Timeout for one message: a manager that does not read must not block the node.
const SEND_WITHIN: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct ServiceManager {
    env: Env,
    socket: Option<NotifySocket>,
    pause: Duration,
}

impl ServiceManager {
    /// The manager that started this process.
    pub(super) fn of_process(env: &Env) -> Self {
        let text = |name| std::env::var(name).ok();
        let pause = pause(text("WATCHDOG_USEC").as_deref(), text("WATCHDOG_PID").as_deref());
        Self::at(env, std::env::var_os("NOTIFY_SOCKET").as_deref(), pause)
    }

    fn at(env: &Env, socket: Option<&OsStr>, pause: Duration) -> Self {
        let socket = socket.and_then(|name| match NotifySocket::named(name) {
            Ok(socket) => Some(socket),
            Err(error) => {
                tracing::warn!(%error, ?name, "invalid NOTIFY_SOCKET; not notifying the service manager");
                None
            }
        });
        Self { env: env.clone(), socket, pause }
    }

    pub(super) async fn starting(&self) {
        self.notify("STATUS=opening drives and metadata").await;
    }

    /// The listeners are up, or a reload is done.
    pub(super) async fn ready(&self, status: &str) {
        self.notify(&format!("READY=1\nSTATUS={status}")).await;
    }

    pub(super) async fn reloading(&self) {
        self.notify(&format!("RELOADING=1\nMONOTONIC_USEC={}", monotonic_micros())).await;
    }

    pub(super) async fn stopping(&self) {
        self.notify("STOPPING=1").await;
    }

    /// Sends watchdog pings from the runtime that serves requests, so that the manager restarts a node that
    /// hangs. Stops when the handle is dropped.
    pub(super) fn watch(&self, status: impl Fn() -> String + Send + 'static) -> TaskHandle {
        let manager = self.clone();
        self.env.tasks.spawn("service-manager", async move {
            while manager.socket.is_some() {
                manager.env.clock.sleep(manager.pause).await;
                manager.notify(&format!("WATCHDOG=1\nSTATUS={}", status())).await;
            }
        })
    }

    async fn notify(&self, message: &str) {
        let Some(socket) = &self.socket else { return };
        let problem = match self.env.clock.timeout(SEND_WITHIN, socket.send(message)).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        tracing::warn!(problem, message, "cannot notify the service manager; continuing");
    }
}

/// Half of the watchdog timeout, if the watchdog is for this process.
fn pause(watchdog_micros: Option<&str>, watchdog_pid: Option<&str>) -> Duration {
    let other = watchdog_pid.is_some_and(|pid| pid.parse() != Ok(std::process::id()));
    let micros = watchdog_micros.filter(|_| !other).and_then(|micros| micros.parse().ok());
    match micros {
        None | Some(0) => PAUSE_MAX,
        Some(micros) => (Duration::from_micros(micros) / 2).min(PAUSE_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixDatagram;

    fn heard(socket: &UnixDatagram) -> String {
        let mut message = [0; 256];
        let len = socket.recv(&mut message).unwrap();
        String::from_utf8(message[..len].to_vec()).unwrap()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_manager_is_notified_of_each_step_and_that_the_node_is_alive() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        let manager = ServiceManager::at(&Env::real(), Some(path.as_os_str()), Duration::from_millis(1));

        manager.starting().await;
        assert_eq!(heard(&socket), "STATUS=opening drives and metadata");
        manager.ready("up").await;
        assert_eq!(heard(&socket), "READY=1\nSTATUS=up");
        manager.reloading().await;
        let message = heard(&socket);
        let micros = message.strip_prefix("RELOADING=1\nMONOTONIC_USEC=").unwrap();
        assert!(micros.parse::<u64>().unwrap() <= monotonic_micros());
        manager.stopping().await;
        assert_eq!(heard(&socket), "STOPPING=1");

        let living = manager.watch(|| "node 1".into());
        for _ in 0..3 {
            assert_eq!(heard(&socket), "WATCHDOG=1\nSTATUS=node 1");
        }
        drop(living);
    }

    #[test]
    fn signs_of_life_come_twice_as_often_as_they_are_asked_for() {
        let this = std::process::id().to_string();
        let second = Duration::from_secs(1);
        assert_eq!(pause(Some("2000000"), None), second);
        assert_eq!(pause(Some("2000000"), Some(&this)), second);
        assert_eq!(pause(Some("2000000"), Some("1")), PAUSE_MAX);
        for none in [None, Some("0"), Some("soon"), Some("99000000000")] {
            assert_eq!(pause(none, None), PAUSE_MAX, "{none:?}");
        }
    }
}
