//! Steps that delete something. A wipe right after one shows whether it has waited for the metadata archive.

use super::admin::text;
use crate::operations::world::{Failed, World};
use ashlar_member::store_keys::fingerprints;
use ashlar_types::GroupId;
use serde_json::json;

const POLL_MILLIS: u64 = 100;
const POLLS: u32 = 900;

impl World {
    pub(super) fn poll(
        &mut self,
        what: &str,
        mut is_done: impl FnMut(&mut Self) -> Result<bool, Failed>,
    ) -> Result<(), Failed> {
        for _ in 0..POLLS {
            if is_done(self)? {
                return Ok(());
            }
            self.tick_for(POLL_MILLIS)?;
        }
        Err(Failed(format!("progress: waited in vain for {what}")))
    }

    pub(super) fn until_drop_is_archived(&mut self) -> Result<(), Failed> {
        let mut first = None;
        self.poll("a slice to move", |world| {
            let drops = world.must("read the head", async |node| {
                let groups = node.archive_of(GroupId::SYSTEM).await?.archive.head.unwrap_or_default().groups;
                Ok(groups.values().filter_map(|listed| listed.position).map(|is| is.cut.drops).sum::<u64>())
            })?;
            Ok(drops > *first.get_or_insert(drops))
        })
    }

    pub(super) fn sweep_deleted_objects(&mut self) -> Result<(), Failed> {
        let map = self.sample()?.map.ok_or_else(|| Failed("the cluster has no map".into()))?;
        self.delete(self.objects.expected().into_iter().take(5).collect())?;
        for (machine, node) in self.members.clone() {
            for (drive, _) in map.drives.iter().filter(|(_, drive)| drive.node == node) {
                let request = json!({ "drive": drive.0, "delete_unnamed": true });
                let reply = self.call_on(machine, "CheckDrive", request)?.map_err(Failed)?;
                assert_eq!(text(&reply["next"]), "", "the shards fit one page");
            }
        }
        Ok(())
    }

    pub(super) fn erase_store_key(&mut self) -> Result<(), Failed> {
        self.rotate_keys()?;
        let file = self.cluster.shared.key_file.as_ref().expect("the case encrypts").path().to_owned();
        let keys = fingerprints(&file).ok().flatten().expect("the file is not sealed");
        let old = Vec::from_iter(keys.all.difference(&keys.encrypting).map(ToString::to_string));
        let request = json!({ "keys": old, "successor": keys.encrypting.first().map(ToString::to_string) });
        self.poll("the old key to be unused", |world| {
            let reply = world.call("KeyUse", request.clone())?;
            Ok(reply
                .is_ok_and(|found| found["versions"] == 0 && found["uploads"] == 0 && found["next"] == ""))
        })?;
        let text = std::fs::read_to_string(&file).expect("the run has created the file");
        std::fs::write(&file, text.lines().next().unwrap_or_default()).expect("the file is writable");
        Ok(())
    }
}
