//! The side that answers: it takes what it is sent and throws it away.
//!
//! Anybody who reaches the port may use it, so each connection has a time after which it is closed, there are few at once, and
//! one at a time moves data.

use super::wire::{GREETING, RECEIVE, SEND, TIME, TURN, receive_frames, send_frames};
use crate::system::System;
use ashlar_runtime::{ClockExt, Connection, Env, Listener, TaskSet};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::{Mutex, MutexGuard, Semaphore},
};

const CONNECTIONS_MAX: usize = 64;
/// To say what it is.
const GREETING_TIME: Duration = Duration::from_secs(5);
/// From the greeting to the end, without the wait for its turn, and that wait.
const CONNECTION_TIME: Duration = Duration::from_secs(20);
const TURN_TIME: Duration = Duration::from_secs(60);
const SEND_TIME_MAX: Duration = Duration::from_secs(3);
/// After the system refused a connection, for want of open files for example.
const REFUSED_PAUSE: Duration = Duration::from_millis(100);

/// Answers until it is dropped. Calls `told` for each machine that was measured.
pub async fn answer_all(
    env: &Env,
    system: &System,
    listener: &dyn Listener,
    told: Arc<dyn Fn(SocketAddr) + Send + Sync>,
) {
    let (turn, places) = (Arc::new(Mutex::new(())), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    let running = TaskSet::new();
    loop {
        let Ok((mut connection, caller)) = listener.accept().await else {
            env.clock.sleep(REFUSED_PAUSE).await;
            continue;
        };
        let Ok(place) = Arc::clone(&places).try_acquire_owned() else { continue };
        let (env, system, turn, told) = (env.clone(), system.clone(), Arc::clone(&turn), Arc::clone(&told));
        running.push(env.tasks.clone().spawn("preflight-answer", async move {
            // A caller that disconnects already knows the reason.
            if answer(&env, &system, &mut *connection, caller.ip(), &turn).await.is_ok() {
                told(caller);
            }
            drop(place);
        }));
    }
}

async fn answer(
    env: &Env,
    system: &System,
    connection: &mut dyn Connection,
    caller: IpAddr,
    turn: &Mutex<()>,
) -> io::Result<()> {
    let greeted = env.clock.timeout(GREETING_TIME, greet(system, connection, caller)).await;
    greeted.map_err(|_| io::ErrorKind::TimedOut)??;
    let until_turn = env.clock.timeout(TURN_TIME, questions(env, connection, Some(turn))).await;
    let Some(turn) = until_turn.map_err(|_| io::ErrorKind::TimedOut)?? else { return Ok(()) };
    let rest = env.clock.timeout(CONNECTION_TIME, questions(env, connection, None)).await;
    drop(turn);
    rest.map_err(|_| io::ErrorKind::TimedOut)??;
    Ok(())
}

async fn greet(system: &System, connection: &mut dyn Connection, caller: IpAddr) -> io::Result<()> {
    let mut greeting = [0; GREETING.len()];
    connection.read_exact(&mut greeting).await?;
    if greeting != GREETING {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mtu = system.interface_to(caller).and_then(|interface| interface.mtu);
    let caller = match caller {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    };
    let answer = [&GREETING[..], &mtu.unwrap_or(0).to_be_bytes(), &caller.octets()].concat();
    connection.write_all(&answer).await?;
    connection.flush().await
}

/// Answers questions until it is the caller's turn, or to the end of the connection. Data moves only in a turn.
async fn questions<'a>(
    env: &Env,
    connection: &mut dyn Connection,
    turn: Option<&'a Mutex<()>>,
) -> io::Result<Option<MutexGuard<'a, ()>>> {
    loop {
        let question = match connection.read_u8().await {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            question => question?,
        };
        match (question, turn) {
            (TIME, _) => connection.write_u64(env.clock.wall().0).await?,
            (TURN, Some(turn)) => {
                let turn = turn.lock().await;
                connection.write_u8(TURN).await?;
                connection.flush().await?;
                return Ok(Some(turn));
            }
            (RECEIVE, None) => {
                let bytes = receive_frames(connection).await?;
                connection.write_u64(bytes).await?;
            }
            (SEND, None) => {
                let time = Duration::from_millis(connection.read_u32().await?.into());
                send_frames(connection, &*env.clock, time.min(SEND_TIME_MAX)).await?;
            }
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }
        connection.flush().await?;
    }
}
