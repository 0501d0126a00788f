//! Both sides over loopback.

use super::*;
use crate::{peer::listen::answer_all, system::made_up::Machine};
use ashlar_runtime::{Clock, Listener, RealClock, clock::Sleep};
use ashlar_types::Timestamp;
use std::{net::SocketAddr, sync::Arc};

/// Time that is measured runs faster, so that no test waits for it. Time that is waited for is the machine's, except for
/// one duration, which is over at once.
#[derive(Debug, Default)]
struct TestClock {
    real: RealClock,
    ahead_ms: u64,
    over_at_once: Duration,
}

impl Clock for TestClock {
    fn monotonic(&self) -> Duration {
        self.real.monotonic() * 50
    }

    fn wall(&self) -> Timestamp {
        Timestamp(self.real.wall().0 + self.ahead_ms)
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        if duration == self.over_at_once { Box::pin(async {}) } else { self.real.sleep(duration) }
    }
}

fn env(clock: TestClock) -> Env {
    Env { clock: Arc::new(clock), ..Env::real() }
}

async fn listener() -> (Box<dyn Listener>, Address) {
    let listener = Env::real().net.listen(SocketAddr::from(([127, 0, 0, 1], 0))).await.unwrap();
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    (listener, address)
}

#[tokio::test]
async fn a_peer_that_listens_is_measured() {
    let machine = Machine::with(&[("sys/class/net/lo/mtu", "65536")]);
    let system = machine.system();
    let (listener, address) = listener().await;
    let (told, mut heard) = tokio::sync::mpsc::unbounded_channel();
    let answering = env(TestClock { ahead_ms: 60_000, ..TestClock::default() });
    let told = Arc::new(move |caller| told.send(caller).unwrap());
    let answers = answer_all(&answering, &system, &*listener, told);
    let asking = env(TestClock::default());
    let peer = tokio::select! {
        () = answers => unreachable!("it answers until it is dropped"),
        peer = async {
            let peer = Peer::measure(&asking, &system, &address).await;
            heard.recv().await.unwrap();
            peer
        } => peer,
    };
    let Answer::Measured(measured) = peer.answer else { panic!("{peer:?}") };
    assert_eq!((measured.interface.unwrap().mtu, measured.peer_mtu), (Some(65536), Some(65536)));
    assert!((55_000..=65_000).contains(&measured.clock_ahead_ms), "{} ms", measured.clock_ahead_ms);
    let rates = measured.rates.unwrap();
    assert!(rates.sent_bits_per_second > 0 && rates.received_bits_per_second > 0, "{rates:?}");
}

#[tokio::test]
async fn lost_full_packets_are_distinguished_from_an_absent_peer() {
    let (listener, address) = listener().await;
    let peer = async {
        let (mut connection, _) = listener.accept().await.unwrap();
        let mut greeting = GREETING;
        connection.read_exact(&mut greeting).await.unwrap();
        connection.write_all(&[&GREETING[..], &[0; 20]].concat()).await.unwrap();
        loop {
            match connection.read_u8().await.unwrap() {
                TIME => connection.write_u64(0).await.unwrap(),
                TURN => connection.write_u8(TURN).await.unwrap(),
                // From here on nothing arrives any more.
                _ => std::future::pending().await,
            }
        }
    };
    let system = Machine::with(&[]).system();
    let asking = env(TestClock { over_at_once: FULL_PACKETS_TIME, ..TestClock::default() });
    let measured = tokio::select! {
        measured = measure(&asking, &system, &address) => measured.unwrap(),
        () = peer => unreachable!("it waits"),
    };
    assert_eq!((measured.rates, measured.peer_mtu), (None, None));
}

#[tokio::test]
async fn other_programs_and_closed_ports_are_distinguished() {
    let (system, asking) = (Machine::with(&[]).system(), Env::real());
    let (listener, address) = listener().await;
    let other_program = async {
        let (mut connection, _) = listener.accept().await.unwrap();
        connection.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
    };
    let (answer, ()) = tokio::join!(measure(&asking, &system, &address), other_program);
    assert_eq!(answer, Err(Answer::Stranger));
    drop(listener);
    assert_eq!(measure(&asking, &system, &address).await, Err(Answer::Refused));
}

#[tokio::test]
async fn data_out_of_turn_ends_the_connection() {
    let (system, env) = (Machine::with(&[]).system(), Env::real());
    let (listener, address) = listener().await;
    let caller = async {
        let address = SocketAddr::from(([127, 0, 0, 1], address.port));
        let mut connection = env.net.connect(address).await.unwrap();
        greet(&mut *connection).await.unwrap();
        connection.write_u8(SEND).await.unwrap();
        connection.read_u8().await.unwrap_err().kind()
    };
    tokio::select! {
        () = answer_all(&env, &system, &*listener, Arc::new(|_| {})) => unreachable!("it answers until it is dropped"),
        ended = caller => assert_eq!(ended, io::ErrorKind::UnexpectedEof),
    }
}
