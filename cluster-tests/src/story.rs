//! The frame around a story: its share of the machine, its directory, its seed, and the report of a failure.

use crate::{binary, process::tail, random::Random};
use anyhow::{Result, anyhow};
use std::{
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};
use tempfile::TempDir;
use tokio::{sync::Semaphore, time::Instant};

/// Stories that may run at the same time. The test program needs as many threads: `-- --test-threads 3`.
const PLACES: u32 = 3;
static MACHINE: Semaphore = Semaphore::const_new(PLACES as usize);

/// The share of a small machine that a story needs.
#[derive(Clone, Copy, Debug)]
pub enum Load {
    /// It mostly waits, and runs beside others.
    Light,
    /// Five or more nodes, or clients at full speed: two of these would time each other out.
    Heavy,
}

/// A story that takes longer hangs: the longest one takes a minute on two cores.
const STORY_WITHIN: Duration = Duration::from_secs(300);

/// Without `ASHLAR_SEED`.
const SEED_DEFAULT: u64 = 1;

pub struct Story {
    /// The test program that has the story.
    program: &'static str,
    name: &'static str,
    seed: u64,
    /// Removed when the story ends well, kept when it fails.
    dir: Option<TempDir>,
}

/// Declares a module with a test for each `name: module`, where `stories::module::run` is the story. Tests start in
/// the order of their paths, so the module keeps a heavy story from waiting in the middle of the light ones.
#[macro_export]
macro_rules! stories {
    (mod $group:ident: $load:ident; $($name:ident: $module:ident,)*) => {
        mod $group {$(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $name() {
                let (load, plot) = ($crate::story::Load::$load, super::stories::$module::run);
                Box::pin($crate::story::run(env!("CARGO_CRATE_NAME"), stringify!($name), load, plot)).await;
            }
        )*}
    };
}

/// Runs a story as soon as the machine has room for it. Panics with everything needed to investigate a failure.
pub async fn run(
    program: &'static str,
    name: &'static str,
    load: Load,
    plot: impl AsyncFnOnce(&Story) -> Result<()>,
) {
    let places = match load {
        Load::Light => 1,
        Load::Heavy => PLACES,
    };
    let _places = MACHINE.acquire_many(places).await.expect("the semaphore is never closed");
    // Outside of the story's time: the first one of a process waits for the compiler.
    if let Err(error) = binary::ashlar() {
        panic!("{name}: {error:#}");
    }
    let story = Story::new(program, name);
    let began = Instant::now();
    let outcome = match Box::pin(tokio::time::timeout(STORY_WITHIN, plot(&story))).await {
        Ok(outcome) => outcome,
        Err(_) => Err(anyhow!("it did not end within {STORY_WITHIN:?}")),
    };
    // Past the test harness, as in `skip`. `.ci/run` collects these lines.
    let _ = writeln!(std::io::stderr(), "TIME {:.0} s: story {name}", began.elapsed().as_secs_f64());
    if let Err(error) = outcome {
        // Dropping the story prints the rest.
        panic!("{name}: {error:#}");
    }
}

/// Reports that a story cannot run here. Bypasses the test harness, which hides the output of passing tests.
pub fn skip(name: &str, reason: &str) {
    // Nothing is lost if standard error is closed: nobody reads it.
    let _ = writeln!(std::io::stderr(), "SKIP {name}: {reason}");
}

impl Story {
    fn new(program: &'static str, name: &'static str) -> Self {
        let seed = std::env::var("ASHLAR_SEED").map_or(SEED_DEFAULT, |text| {
            text.parse().expect("ASHLAR_SEED is a number without a sign, in decimal")
        });
        let dir =
            tempfile::Builder::new().prefix("ashlar-").tempdir().expect("a temporary directory can be made");
        Self { program, name, seed, dir: Some(dir) }
    }

    pub fn name(&self) -> &'static str {
        self.name
    }

    pub fn dir(&self) -> &Path {
        self.dir.as_ref().expect("there until the story is dropped").path()
    }

    /// The choices of this story.
    pub fn random(&self) -> Random {
        Random::new(self.seed)
    }
}

impl Drop for Story {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let Some(dir) = self.dir.take() else { return };
        let dir = dir.keep();
        let mut text = format!(
            "\nrepeat: ASHLAR_SEED={} cargo test --workspace --test {} {}\n\
             directories and logs of its nodes: {}\n",
            self.seed,
            self.program,
            self.name,
            dir.display()
        );
        for log in logs(&dir) {
            text.push_str(&format!("--- end of {}\n{}\n", log.display(), tail(&log)));
        }
        eprintln!("{text}");
    }
}

/// Every node writes its log at most one directory below the story's.
fn logs(dir: &Path) -> Vec<PathBuf> {
    let entries = |dir: &Path| {
        std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect::<Vec<_>>()
    };
    let mut logs: Vec<PathBuf> = entries(dir)
        .into_iter()
        .flat_map(|path| if path.is_dir() { entries(&path) } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .collect();
    logs.sort();
    logs
}
