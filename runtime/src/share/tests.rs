use super::*;
use crate::{
    ByteBudget, RealClock, TaskSet, Tasks,
    request::{self, Request},
};
use futures_util::FutureExt;
use tokio::sync::Semaphore;

fn as_tenant<F: Future>(share: &Arc<Share>, work: F) -> impl Future<Output = F::Output> + use<F> {
    let request = Request::new(Arc::new(RealClock::new()));
    request.join(share);
    request::scope(Some(request), work)
}

/// The steps a second that each tenant reaches on so many servers, which take 10 ms of paused time for a step.
async fn rates<const N: usize>(servers: usize, connections: [usize; N]) -> [u64; N] {
    let (clock, servers, tasks) = (RealClock::new(), Arc::new(Semaphore::new(servers)), TaskSet::new());
    let (shares, done) =
        ([(); N].map(|()| Arc::<Share>::default()), [(); N].map(|()| Arc::new(AtomicU64::new(0))));
    for tenant in (0..N).flat_map(|tenant| std::iter::repeat_n(tenant, connections[tenant])) {
        let (servers, done) = (Arc::clone(&servers), Arc::clone(&done[tenant]));
        let work = async move {
            loop {
                let _held = (request::turn().await, servers.acquire().await);
                tokio::time::sleep(Duration::from_millis(10)).await;
                done.fetch_add(1, Relaxed);
            }
        };
        tasks.push(Tasks::real().spawn("client", as_tenant(&shares[tenant], work)));
    }
    for tick in 0..120 {
        done.iter().filter(|_| tick == 100).for_each(|done| done.store(0, Relaxed));
        clock.sleep(TICK).await;
        divide(&shares, 2, clock.monotonic());
    }
    done.map(|done| done.load(Relaxed) / 2)
}

#[tokio::test(start_paused = true)]
async fn a_light_tenant_keeps_its_rate_on_a_saturated_node_which_stays_busy() {
    let [light, heavy] = rates(8, [4, 500]).await;
    assert!(light >= 250 && light + heavy >= 780, "{light} and {heavy} of 800");
}

#[tokio::test(start_paused = true)]
async fn nobody_is_restricted_without_saturation_or_among_equals() {
    assert!(rates(1000, [4, 100]).await[1] >= 9900);
    assert!(rates(100, [100, 100]).await.iter().all(|rate| *rate >= 4900));
}

#[test]
fn a_window_that_widened_beside_an_idle_tenant_narrows_when_that_returns() {
    let window = [1.0, 64.0, 1.0]
        .into_iter()
        .fold(None, |window, floor| Some(Window::adjusted(window, floor, Measured::default(), TICK)));
    assert!(!window.unwrap().allows(1));
}

#[tokio::test]
async fn each_tenant_leaves_memory_for_the_next_and_gets_its_own_back() {
    let (budget, shares) =
        (ByteBudget::new(100 << 10).divided(Pool::Writes), [(); 3].map(|()| Arc::default()));
    let take_all = |share| {
        let taking = async { std::iter::from_fn(|| budget.try_reserve(1024).ok()).collect::<Vec<_>>() };
        as_tenant(share, taking).now_or_never().unwrap()
    };
    let (mut first, second) = (take_all(&shares[0]), take_all(&shares[1]));
    assert_eq!((first.len(), second.len()), (80, 16));
    let mut waiting = Box::pin(as_tenant(&shares[0], budget.reserve(1024)));
    assert!(waiting.as_mut().now_or_never().is_none());
    assert_eq!(take_all(&shares[2]).len(), 4);
    let mut joined = first.pop().unwrap();
    first.into_iter().for_each(|other| joined.join(other));
    joined.shrink(1);
    drop((waiting.await.unwrap(), joined, second));
    assert_eq!(take_all(&shares[0]).len(), 80);
}
