//! The swarm for two paired sites: each seed switches on a random subset of lifecycle, splits, locks, deletes by version
//! id and a foreign store, and goes through faults, promotions, a restore and the total loss of a site.
//!
//! Claims: when `site status` is verified, the other site has every version from before its recovery point.
//! Equality: at rest, clients read the same on both sites and at the foreign store, and no revoked user works.

use super::{BUCKET, KEY, REMOTE, Run, balancer, bucket, foreign::Foreign, with_two_sites};
use crate::{
    Report,
    buckets::{BUCKETS, DAY, ENDING},
    host::Member,
    machine::{
        Failure,
        shared::{BACKUPS, Shared},
    },
    objects,
    orders::STEP,
    site::tunnel,
};
use ashlar_catalog::command::SystemCommand;
use ashlar_member::{backup::Kept, cluster::credentials::root_user};
use ashlar_runtime::sync::lock;
use ashlar_s3api::{
    expiry::ExpiryRules,
    import::settings::{OBJECT_LOCK, plain_lock},
};
use ashlar_sim::world::{Seed, trace::Echo};
use ashlar_types::{
    Bypass, LockMode, Retention, VersionId, VersionInfo,
    lineage::Source,
    service::{ChangeObject, DeleteKey, ObjectChange},
};
use serde_json::{Value, json};
use std::{collections::HashSet, path::Path, sync::Arc, time::Duration};

const RULES: &str = "<LifecycleConfiguration><Rule><ID>old</ID><Filter></Filter><Status>Enabled</Status>\
    <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
/// The site that is restored or lost. The other one feeds the foreign store.
const FRAGILE: usize = 0;

#[derive(Clone, Copy, Debug)]
enum Step {
    Faults(usize),
    /// The link is down for over a day of the lifecycle rule, and only this site has clients.
    Apart(usize),
    Promote,
    Restore,
    Lose,
}

#[derive(Clone, Copy, Debug)]
struct Switches {
    lifecycle: bool,
    splits: bool,
    locks: bool,
    deletes: bool,
    foreign: bool,
}

struct Pair<'a> {
    run: &'a mut Run,
    on: Switches,
    echo: Echo,
    /// The site that faults and orders are for.
    focus: usize,
    primary: usize,
    deleted: HashSet<VersionId>,
    revoked: Vec<String>,
}

/// Runs a seed. Blocks; one run a process.
pub fn run(seed: u64, echo: Echo) -> Report {
    let mut random = Seed::new(seed ^ 0xfa11_07e2);
    let [lifecycle, splits, locks, deletes, foreign] = [(); 5].map(|()| random.chance(60));
    let on = Switches { lifecycle, splits, locks, deletes, foreign };
    let mut all = vec![
        Step::Faults(random.index(2)),
        Step::Apart(random.index(2)),
        Step::Promote,
        Step::Restore,
        Step::Lose,
    ];
    let steps = [(); 3].map(|()| all.swap_remove(random.index(all.len())));
    with_two_sites(seed, on.splits, echo, |run| {
        Pair { run, on, echo, focus: 0, primary: 0, deleted: HashSet::new(), revoked: Vec::new() }.go(&steps)
    })
}

fn is_expiry(info: &VersionInfo) -> bool {
    info.metadata.lineage.as_ref().is_some_and(|lineage| lineage.source == Source::Lifecycle)
}

impl Pair<'_> {
    fn at(&mut self, site: usize) -> &mut Run {
        if std::mem::replace(&mut self.focus, site) != site {
            self.run.cluster.switch_site();
            self.run.trials.swap(0, 1);
        }
        self.run
    }

    fn count(&mut self, name: &'static str) {
        self.run.trials[0].count(name);
    }

    /// Repeats an admin call until its reply is accepted.
    fn until(
        &mut self,
        site: usize,
        method: &'static str,
        request: &Value,
        accepts: fn(&Value) -> bool,
    ) -> Result<Value, Failure> {
        self.at(site).settle(|run| {
            let (config, request) = (run.cluster.machines[0].config(), request.clone());
            let reply = run.ask(async move |node| Ok(Member(node, config).call(method, request).await?))?;
            if accepts(&reply) {
                Ok(reply)
            } else {
                Err(format!("{method} on site {site} still says {reply}").into())
            }
        })
    }

    fn call(&mut self, site: usize, method: &'static str, request: &Value) -> Result<Value, Failure> {
        self.until(site, method, request, |_| true)
    }

    fn add_remote(&mut self, site: usize, name: &str, url: &str, kind: &str) -> Result<Value, Failure> {
        let remote = json!({ "name": name, "url": url, "kind": kind, "access_key": KEY });
        self.call(site, "PutRemote", &json!({ "remote": remote, "secret": KEY, "replace": true }))
    }

    /// Waits for a new cluster, and leads the other site's tunnels to it. A standby begins without buckets.
    fn open(&mut self, site: usize) -> Result<(), Failure> {
        let (is_primary, run) = (site == self.primary, self.at(site));
        run.cluster.until(STEP, |cluster| cluster.shared.operator.is_ready())?;
        *lock(&run.sites[1 - site].other) =
            Some(balancer::start(&mut run.cluster, run.random.number(), Arc::clone(&run.is_troubled)));
        run.ask(async |node| {
            Ok(node
                .system(SystemCommand::CreateUser {
                    user: root_user(),
                    access_key: KEY.into(),
                    secret: KEY.into(),
                    restore: false,
                })
                .await?)
        })?;
        for name in BUCKETS.into_iter().filter(|name| !is_primary || *name == ENDING) {
            run.settle(|run| {
                run.ask(async move |node| {
                    Ok(node.gateway.buckets.delete(&bucket(&node, name).await?).await?)
                })
            })?;
        }
        self.add_remote(site, REMOTE, &format!("http://{}", tunnel::ENTRY), "ashlar").map(drop)
    }

    fn add_site(&mut self) -> Result<(), Failure> {
        self.call(self.primary, "AddSite", &json!({ "remote": REMOTE, "deletes": self.on.deletes }))?;
        (0..5).try_for_each(|_| self.check_claims())?;
        self.until_covered(self.primary)
    }

    fn until_covered(&mut self, site: usize) -> Result<(), Failure> {
        let is_covered =
            |status: &Value| status["verdict"].as_str().is_some_and(|line| line.ends_with("lose nothing"));
        self.until(site, "SiteStatus", &json!({}), is_covered).map(drop)
    }

    /// Clients write on these sites during the work.
    fn writing(
        &mut self,
        sites: &[usize],
        work: impl FnOnce(&mut Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        for site in sites {
            let found = self.at(*site).settle(|run| run.ask(async |node| bucket(&node, BUCKET).await))?;
            *lock(&self.run.sites[*site].writers.bucket) = Some(Arc::new(found));
        }
        work(self)?;
        self.run.sites.iter().for_each(|site| *lock(&site.writers.bucket) = None);
        Ok(())
    }

    fn write(&mut self, sites: &[usize]) -> Result<(), Failure> {
        self.writing(sites, |pair| pair.run.rest(2))
    }

    fn go(&mut self, steps: &[Step]) -> Result<(), Failure> {
        (0..2).try_for_each(|site| self.open(site))?;
        let documents = [
            (OBJECT_LOCK, self.on.locks.then(plain_lock)),
            ("lifecycle", self.on.lifecycle.then(|| ExpiryRules::begun(RULES))),
        ];
        for (name, text) in documents {
            self.at(0).ask(async move |node| {
                Ok(node.gateway.buckets.set_document(&bucket(&node, BUCKET).await?, name, text).await?)
            })?;
        }
        self.write(&[0])?;
        self.add_site()?;
        let foreign = self.on.foreign.then(|| Foreign::start(&mut self.run.cluster, self.run.random.fork()));
        if let Some(foreign) = &foreign {
            self.add_remote(1, "foreign", &foreign.url, "s3")?;
            self.call(1, "ReplicateBucket", &json!({ "bucket": BUCKET, "to": "foreign/copy" }))?;
        }
        for step in steps {
            self.run.cluster.shared.trace.event(format_args!("== {step:?}, {:?}", self.on));
            self.write(&[0, 1])?;
            self.step(*step)?;
            self.check_claims()?;
            self.check_equal(foreign.as_ref())?;
        }
        Ok(())
    }

    fn step(&mut self, step: Step) -> Result<(), Failure> {
        match step {
            Step::Faults(site) => {
                self.writing(&[0, 1], |pair| pair.change_versions().and_then(|()| pair.at(site).faults()))
            }
            Step::Apart(site) => self.apart(|pair| {
                pair.change_versions()?;
                pair.run.rest(DAY.as_secs() * 3 / 4)?;
                pair.write(&[site])?;
                pair.run.rest(DAY.as_secs() * 3 / 4)
            }),
            Step::Promote => {
                let user = self.new_user()?;
                self.apart(|pair| {
                    pair.revoke(user)?;
                    pair.promote(1 - pair.primary)?;
                    pair.write(&[0, 1])?;
                    pair.change_versions()
                })
            }
            Step::Restore => self.restore(),
            Step::Lose => self.lose(),
        }
    }

    /// The link is down during the work.
    fn apart(&mut self, work: impl FnOnce(&mut Self) -> Result<(), Failure>) -> Result<(), Failure> {
        let addresses = self.run.sites.clone().map(|site| lock(&site.other).take());
        work(self)?;
        self.run.sites.iter().zip(addresses).for_each(|(site, address)| *lock(&site.other) = address);
        Ok(())
    }

    fn new_user(&mut self) -> Result<String, Failure> {
        let id = format!("user{}", self.revoked.len());
        self.call(self.primary, "CreateUser", &json!({ "id": id }))?;
        self.until_covered(self.primary).map(|()| id)
    }

    fn revoke(&mut self, id: String) -> Result<(), Failure> {
        self.call(self.primary, "DeleteUser", &json!({ "id": id })).map(|_| self.revoked.push(id))
    }

    fn promote(&mut self, site: usize) -> Result<(), Failure> {
        self.count("promotion");
        self.call(site, "PromoteSite", &json!({})).map(|_| self.primary = site)
    }

    /// Both sites lock and delete some of the same noncurrent versions.
    fn change_versions(&mut self) -> Result<(), Failure> {
        let all = self.at(0).list(BUCKET)?;
        let is_old =
            |pair: &&[VersionInfo]| !pair[1].is_latest && !is_expiry(&pair[0]) && !pair[1].delete_marker;
        for (number, pair) in all.windows(2).filter(is_old).take(6).enumerate() {
            for site in [0, 1] {
                let (key, version, random) =
                    (pair[1].key.clone(), Some(pair[1].version_id), &mut self.run.random);
                let (mode, time) =
                    (LockMode::ALL[random.index(2)], Duration::from_hours(random.between(24, 48)));
                let is_locked = !pair[1].metadata.lock.is_unset();
                if number % 2 == 0 && self.on.locks {
                    drop(self.at(site).ask(async move |node| {
                        let retention = Some(Retention { mode, until: node.env.clock.wall().plus(time) });
                        let (bucket, change) = (
                            bucket(&node, BUCKET).await?.into(),
                            ObjectChange::Retention { retention, bypass: Bypass::Governance },
                        );
                        Ok(node
                            .store
                            .change_object(ChangeObject { bucket, key, version, seen: None, change })
                            .await?)
                    }));
                } else if self.on.deletes && !is_locked && random.chance(60) {
                    self.deleted.extend(version);
                    self.count("delete_by_id");
                    let keys = vec![DeleteKey { key, version, condition: Default::default() }];
                    drop(self.at(site).ask(async move |node| {
                        Ok(node
                            .store
                            .delete_objects(&bucket(&node, BUCKET).await?, keys, "", Bypass::Nothing)
                            .await?)
                    }));
                }
            }
        }
        Ok(())
    }

    /// Stops the fragile site. What it has not sent by then may be lost.
    fn stop(&mut self) -> Result<(), Failure> {
        self.until_covered(FRAGILE)?;
        let covered = lock(&self.run.sites[FRAGILE].writers.acknowledged).len();
        self.write(&[0, 1])?;
        (0..3).for_each(|machine| self.at(FRAGILE).cluster.kill(machine));
        lock(&self.run.sites[FRAGILE].writers.acknowledged).truncate(covered);
        Ok(())
    }

    fn restore(&mut self) -> Result<(), Failure> {
        let (user, dir) = (self.new_user()?, || Path::new(BACKUPS).join("site"));
        self.at(FRAGILE).settle(|run| {
            run.ask(async move |node| Ok(node.back_up(&dir(), Kept::Verified).await.map(drop)?))
        })?;
        self.revoke(user)?;
        self.write(&[0, 1])?;
        self.stop()?;
        self.run.cluster.machines[0].at_boot(crate::machine::AtBoot::Restore(dir()));
        for machine in 0..3 {
            self.run.cluster.boot(machine);
            self.run.cluster.run_for(Duration::from_secs(3))?;
        }
        self.check_claims()?;
        self.call(FRAGILE, "ConfirmRestore", &json!({}))?;
        self.count("restore");
        let site = self.run.random.index(2);
        self.promote(site)
    }

    fn lose(&mut self) -> Result<(), Failure> {
        self.stop()?;
        let old = Arc::clone(&self.run.cluster.shared);
        self.promote(1)?;
        self.write(&[1])?;
        let (time, trace, site, writers) =
            (old.time.clone(), old.trace.clone(), old.site.clone(), old.writers.clone());
        let mut new = Shared {
            time,
            trace,
            site,
            writers,
            ..Shared::new(old.settings.clone(), self.run.random.fork(), self.echo)
        };
        new.operator.site = 2;
        self.run.cluster.add_site(Arc::new(new), &mut self.run.random);
        self.open(FRAGILE)?;
        self.count("total_loss");
        self.check_claim(1)?;
        self.add_site()
    }

    fn check_claims(&mut self) -> Result<(), Failure> {
        (0..2).try_for_each(|site| self.check_claim(site))
    }

    /// Empty if the bucket does not exist.
    fn versions(&mut self, site: usize) -> Result<Vec<VersionInfo>, Failure> {
        let buckets = self.call(site, "ListBuckets", &json!({}))?;
        let exists = buckets["buckets"].as_array().into_iter().flatten().any(|found| found["name"] == BUCKET);
        if exists { self.run.list(BUCKET) } else { Ok(Vec::new()) }
    }

    fn check_claim(&mut self, site: usize) -> Result<(), Failure> {
        let (own, status) = (self.versions(site)?, self.call(site, "SiteStatus", &json!({}))?);
        let point = status["recovery_point_ms"]
            .as_u64()
            .filter(|_| status["error"] == "" && status["not_covered"] == json!([]));
        let Some(point) = point else { return Ok(()) };
        self.count("claim");
        let mut there: HashSet<_> = self.versions(1 - site)?.iter().map(|info| info.version_id).collect();
        there.extend(&self.deleted);
        match own.iter().find(|info| {
            info.last_modified.0 < point && !is_expiry(info) && !there.contains(&info.version_id)
        }) {
            Some(lacking) => {
                Err(format!("site {site} says {status}, and the other lacks {lacking:?}").into())
            }
            None => Ok(()),
        }
    }

    fn check_equal(&mut self, foreign: Option<&Foreign>) -> Result<(), Failure> {
        // Longer than the deadline of a write, so that none is still on its way.
        self.run.rest(12)?;
        [0, 1, 0].into_iter().try_for_each(|site| self.until_covered(site))?;
        let mut seen = Vec::new();
        for site in [0, 1] {
            let all = self.versions(site)?;
            // Each site writes its own markers, so they are checked against the rule and not against each other.
            for pair in
                all.windows(2).filter(|pair| is_expiry(&pair[0]) && pair[0].is_latest && !is_expiry(&pair[1]))
            {
                self.count("expiry");
                if pair[1].last_modified.plus(DAY) > pair[0].last_modified {
                    return Err(format!(
                        "a lifecycle marker of site {site} hides a version that was not due: {pair:?}"
                    )
                    .into());
                }
            }
            let shown = |info: &VersionInfo| {
                format!(
                    "{:?}",
                    (
                        &info.key,
                        info.version_id,
                        info.last_modified,
                        info.crc64,
                        &info.metadata.tags,
                        info.metadata.lock
                    )
                )
            };
            let users = self.call(site, "ListUsers", &json!({}))?["users"].clone();
            if users
                .as_array()
                .into_iter()
                .flatten()
                .any(|user| self.revoked.iter().any(|id| user["id"] == *id) && user["disabled"] != true)
            {
                return Err(format!("a revoked user works on site {site}: {users}").into());
            }
            let kept: HashSet<_> = all.iter().map(|info| &info.version_id).chain(&self.deleted).collect();
            if let Some(lost) =
                lock(&self.run.sites[site].writers.acknowledged).iter().find(|(_, id)| !kept.contains(id))
            {
                return Err(format!("an acknowledged version is lost: {lost:?}").into());
            }
            seen.push(Vec::from_iter(
                all.iter().filter(|info| !is_expiry(info)).map(shown).chain([users.to_string()]),
            ));
        }
        if let Some(pair) = seen[0].iter().zip(&seen[1]).find(|(one, other)| one != other) {
            return Err(format!("the sites differ: {pair:?}").into());
        }
        foreign.map_or(Ok(()), |foreign| self.check_foreign(foreign))
    }

    fn check_foreign(&mut self, foreign: &Foreign) -> Result<(), Failure> {
        self.until(1, "ReplicationStatus", &json!({ "bucket": BUCKET }), |status| {
            status["destinations"]
                .as_array()
                .into_iter()
                .flatten()
                .all(|state| state["pending"] == 0 && state["recovery_point_ms"].is_u64())
        })?;
        // A slow write of an earlier sender, and the version that covers it.
        self.run.rest(8)?;
        let mut newest = self.versions(1)?;
        newest.retain(|info| !is_expiry(info));
        newest.dedup_by(|older, newer| older.key == newer.key);
        let read = self.run.settle(|run| {
            let newest = newest.clone();
            run.ask(async move |node| {
                let (bucket, mut read) = (bucket(&node, BUCKET).await?.into(), Vec::new());
                for VersionInfo { key, version_id, delete_marker, .. } in newest {
                    let opening = objects::open_version(&node, &bucket, key, Some(version_id));
                    read.push(if delete_marker { None } else { Some(objects::read(opening.await?).await?) });
                }
                Ok(read)
            })
        })?;
        self.count("foreign_store");
        match newest.iter().zip(read).find(|(info, bytes)| foreign.get(info.key.as_str()) != *bytes) {
            Some((info, _)) => {
                Err(format!("another version than this is current at the foreign store: {info:?}").into())
            }
            None => Ok(()),
        }
    }
}
