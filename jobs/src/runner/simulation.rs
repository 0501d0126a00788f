//! The real runner on a simulated node, whose clock passes days in seconds.

use super::*;
use ashlar_runtime::{Clock, Env, RealClock, clock::Sleep};
use ashlar_types::Timestamp;
use async_trait::async_trait;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Both of its times are those of tokio's paused clock.
#[derive(Debug)]
struct PausedClock(RealClock);

impl Clock for PausedClock {
    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }

    fn wall(&self) -> Timestamp {
        Timestamp(1).plus(self.0.monotonic())
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        self.0.sleep(duration)
    }
}

/// What outlives a process, and what the jobs did.
struct Machine {
    env: Env,
    groups: Mutex<Vec<u32>>,
    pause: Mutex<Pause>,
    records: Mutex<BTreeMap<(&'static str, u32), Record>>,
    /// When each step began, with its job and instance.
    steps: Mutex<Vec<(Duration, &'static str, u32)>>,
}

impl Machine {
    fn new(groups: &[u32]) -> Arc<Self> {
        Arc::new(Self {
            env: Env { clock: Arc::new(PausedClock(RealClock::new())), ..Env::real() },
            groups: Mutex::new(groups.to_vec()),
            pause: Mutex::new(Pause::No),
            records: Mutex::default(),
            steps: Mutex::default(),
        })
    }

    fn now(&self) -> Duration {
        self.env.clock.monotonic()
    }

    async fn sleep(&self, time: Duration) {
        self.env.clock.sleep(time).await;
    }

    fn steps_of(&self, job: &str, instance: u32) -> Vec<Duration> {
        let steps = lock(&self.steps);
        steps.iter().filter(|step| (step.1, step.2) == (job, instance)).map(|step| step.0).collect()
    }
}

#[async_trait]
impl Host for Machine {
    fn env(&self) -> &Env {
        &self.env
    }

    fn instances(&self, scope: Scope) -> Vec<u32> {
        if scope == Scope::LedGroup { lock(&self.groups).clone() } else { vec![0] }
    }

    fn has_instance(&self, scope: Scope, instance: u32) -> bool {
        self.instances(scope).contains(&instance)
    }

    fn pause(&self, _: &Spec<Self>) -> Pause {
        *lock(&self.pause)
    }

    async fn rest(&self, _: Duration) {}

    fn stores(&self, _: &Spec<Self>) -> bool {
        true
    }

    async fn load(&self, job: &Spec<Self>, instance: u32) -> Result<Option<Record>, JobError> {
        Ok(lock(&self.records).get(&(job.name, instance)).cloned())
    }

    async fn store(&self, job: &Spec<Self>, instance: u32, record: &Record) -> Result<(), JobError> {
        lock(&self.records).insert((job.name, instance), record.clone());
        Ok(())
    }

    fn publish(&self, _: &[wire::Job]) {}
}

/// What a simulated job does in the step with this index of its pass.
type Script = fn(Duration, u64) -> Result<Step, JobError>;

struct Scripted {
    name: &'static str,
    instance: u32,
    step_time: Duration,
    script: Script,
    urgency: Urgency,
    index: u64,
}

impl Job<Machine> for Scripted {
    async fn step(&mut self, machine: &Machine, batch: &mut Batch) -> Result<Step, JobError> {
        lock(&machine.steps).push((machine.now(), self.name, self.instance));
        machine.sleep(self.step_time).await;
        let step = (self.script)(machine.now(), self.index)?;
        (self.index, batch.done) = (if step == Step::More { self.index + 1 } else { 0 }, 1);
        Ok(step)
    }

    fn urgency(&self, _: &Machine) -> Urgency {
        self.urgency
    }

    fn position(&self) -> serde_json::Value {
        self.index.into()
    }
}

fn spec(
    name: &'static str,
    step_time: Duration,
    script: Script,
    urgency: fn(u32) -> Urgency,
) -> Spec<Machine> {
    Spec::new(name, "", "items", Scope::LedGroup, move |_, instance, record: &Record| Scripted {
        name,
        instance,
        step_time,
        script,
        urgency: urgency(instance),
        index: record.position(),
    })
}

fn routine(_: u32) -> Urgency {
    Urgency::Routine
}

fn endless(_: Duration, _: u64) -> Result<Step, JobError> {
    Ok(Step::More)
}

fn longest_gap(steps: &[Duration], end: Duration) -> Duration {
    let times: Vec<Duration> =
        [Duration::ZERO].into_iter().chain(steps.iter().copied()).chain([end]).collect();
    times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_job_that_panics_or_fails_for_an_hour_is_retried_reported_and_recovers() {
    let panics: Script =
        |now, _| if now < HOUR { panic!("planted") } else { Ok(Step::Passed { again: MINUTE }) };
    let fails: Script =
        |now, _| if now < HOUR { Err("no leader".into()) } else { Ok(Step::Passed { again: MINUTE }) };
    let machine = Machine::new(&[7]);
    let specs = vec![spec("panics", SECOND, panics, routine), spec("fails", SECOND, fails, routine)];
    let runner = Runner::start(Arc::clone(&machine), specs, SECOND);
    let states = || runner.rows().iter().map(State::of).collect::<Vec<_>>();

    machine.sleep(MINUTE).await;
    assert_eq!(states(), [State::Failing; 2]);
    machine.sleep(MINUTE * 58).await;
    assert_eq!(states(), [State::Stuck; 2]);
    let rows = runner.rows();
    assert_eq!(
        [&*rows[0].last_error, &*rows[1].last_error],
        ["group 7: panicked: planted", "group 7: no leader"]
    );
    for row in rows {
        assert!((55..130).contains(&row.failures), "retries back off, and do not stop: {row:?}");
        assert_eq!(row.last_pass_ms, None);
    }
    machine.sleep(MINUTE * 3).await;
    assert!(states().iter().all(|state| *state <= State::Running), "{:?}", runner.rows());
    assert!(runner.rows().iter().all(|row| row.last_pass_ms.is_some()));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_restarts_every_day_completes_its_weekly_pass_once_a_week() {
    // A pass takes two and a half days.
    const STEPS: u64 = 360;
    let script: Script =
        |_, index| Ok(if index + 1 < STEPS { Step::More } else { Step::Passed { again: SECOND } });
    let machine = Machine::new(&[1]);
    let mut passes = Vec::new();
    for _ in 0..17 {
        let weekly =
            Spec { schedule: Schedule::Every(DAY * 7), ..spec("weekly", MINUTE * 10, script, routine) };
        let runner = Runner::start(Arc::clone(&machine), vec![weekly], MINUTE);
        machine.sleep(DAY).await;
        let row = runner.rows().remove(0);
        assert!(State::of(&row) <= State::Running, "{row:?}");
        passes.extend(row.last_pass_ms.map(|ms| u128::from(ms) / DAY.as_millis()));
    }
    passes.dedup();
    assert_eq!(passes, [0, 7, 14], "the days on which complete passes began");
    let repeated = machine.steps_of("weekly", 1).len() as u64 - 3 * STEPS;
    assert!(repeated <= 6, "each restart during a pass repeats at most one step: {repeated}");
}

#[tokio::test(start_paused = true)]
async fn the_most_urgent_group_goes_first_and_nothing_starves() {
    let urgency =
        |group| if group == 3 { Urgency::Rebuild { lacking: 2 } } else { Urgency::Rebuild { lacking: 1 } };
    let machine = Machine::new(&[1, 2, 3]);
    let specs = vec![
        spec("repair", SECOND * 5, endless, urgency),
        Spec { scope: Scope::Node, ..spec("garbage", SECOND * 2, endless, routine) },
        Spec { scope: Scope::Node, ..spec("restore", SECOND * 2, endless, |_| Urgency::Prompt) },
    ];
    let _runner = Runner::start(Arc::clone(&machine), specs, SECOND);
    machine.sleep(HOUR).await;

    let share = |job, instance, seconds: usize| 100 * machine.steps_of(job, instance).len() * seconds / 3600;
    assert!(share("repair", 3, 5) >= 85, "{}", share("repair", 3, 5));
    assert!((15..=25).contains(&share("garbage", 0, 2)), "{}", share("garbage", 0, 2));
    assert!(share("restore", 0, 2) >= 99);
    for (job, instance) in [("repair", 1), ("repair", 2), ("garbage", 0)] {
        assert!(longest_gap(&machine.steps_of(job, instance), HOUR) < MINUTE * 2, "{job} {instance} starves");
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_that_hangs_is_reported_and_holds_up_no_other_group() {
    let machine = Machine::new(&[1, 2]);
    let job = Spec::new("job", "", "items", Scope::LedGroup, |_, instance, _: &Record| {
        let step_time = if instance == 1 { DAY } else { SECOND };
        Scripted { name: "job", instance, step_time, script: endless, urgency: Urgency::Routine, index: 0 }
    });
    let runner = Runner::start(Arc::clone(&machine), vec![job], SECOND);
    machine.sleep(HOUR + MINUTE).await;
    assert_eq!(State::of(&runner.rows()[0]), State::Stuck);
    assert!(longest_gap(&machine.steps_of("job", 2), HOUR + MINUTE) < MINUTE * 2);
}

#[tokio::test(start_paused = true)]
async fn a_job_follows_leadership_pauses_and_requests() {
    let passes: Script = |_, _| Ok(Step::Passed { again: HOUR });
    let machine = Machine::new(&[1]);
    *lock(&machine.pause) = Pause::Unknown;
    let runner = Runner::start(Arc::clone(&machine), vec![spec("job", SECOND, passes, routine)], SECOND);
    let counts_after = async |change: &dyn Fn()| {
        change();
        machine.sleep(MINUTE).await;
        [1, 2].map(|group| machine.steps_of("job", group).len())
    };
    assert_eq!(counts_after(&|| {}).await, [0, 0], "it may be paused");
    assert_eq!(counts_after(&|| *lock(&machine.pause) = Pause::No).await, [1, 0]);
    assert_eq!(counts_after(&|| runner.request("job")).await, [2, 0]);
    assert_eq!(counts_after(&|| *lock(&machine.groups) = vec![2]).await, [2, 1]);
    assert_eq!(runner.rows()[0].instances, 1);
    *lock(&machine.pause) = Pause::Until(None);
    assert_eq!(counts_after(&|| runner.request("job")).await, [2, 1]);
    assert_eq!(State::of(&runner.rows()[0]), State::Paused);
}
