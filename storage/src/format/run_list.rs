//! Checkpoints of format version 3: the header of version 2, and a list of runs in place of the entries.

use super::{
    CheckpointHeader, DecodeError, FORMAT_VERSION_RUNS, RunInfo, SegmentId,
    fields::{CRC_LEN, Fields, seal, verified},
};

/// The index at exactly the position in the checkpoint's header.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RunList {
    pub(crate) shards: u64,
    /// The oldest first.
    pub(crate) runs: Vec<RunInfo>,
    /// Of each segment that an entry references, whether or not its file exists.
    pub(crate) weights: Vec<Weight>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Weight {
    pub(crate) segment: SegmentId,
    pub(crate) live: u64,
    /// Dead bytes when it was last searched for holes.
    pub(crate) searched_dead: u64,
}

impl RunList {
    pub(crate) fn encode(&self, header: &CheckpointHeader) -> Vec<u8> {
        let mut file = header.encode(FORMAT_VERSION_RUNS);
        let mut list = file.last_chunk::<CRC_LEN>().expect("the header ends with its CRC").to_vec();
        list.extend([self.shards, self.runs.len() as u64].into_iter().flat_map(u64::to_le_bytes));
        for run in &self.runs {
            let fields = [run.number, run.salt, run.directory_at, run.directory_len.into(), run.entries];
            list.extend(fields.into_iter().flat_map(u64::to_le_bytes));
        }
        for Weight { segment, live, searched_dead } in &self.weights {
            list.extend([segment.0, *live, *searched_dead].into_iter().flat_map(u64::to_le_bytes));
        }
        seal(&mut list);
        file.append(&mut list);
        file
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<(CheckpointHeader, Self), DecodeError> {
        let mut file = Fields(bytes);
        let (header, crc) = CheckpointHeader::take(&mut file, FORMAT_VERSION_RUNS)?;
        let list = verified(file.0).and_then(|list| Self::fields(Fields(list), crc));
        Ok((header, list.ok_or(DecodeError::Damaged("the list of runs failed verification"))?))
    }

    fn fields(mut fields: Fields<'_>, header_crc: u64) -> Option<Self> {
        fields.magic(&header_crc.to_le_bytes())?;
        let mut list = Self { shards: fields.u64()?, ..Self::default() };
        for _ in 0..fields.u64()? {
            let run = RunInfo {
                number: fields.u64()?,
                salt: fields.u64()?,
                directory_at: fields.u64()?,
                directory_len: fields.u64()?.try_into().ok()?,
                entries: fields.u64()?,
            };
            list.runs.push(Some(run).filter(RunInfo::is_sound)?);
        }
        while !fields.is_empty() {
            let (segment, live) = (SegmentId(fields.u64()?), fields.u64()?);
            list.weights.push(Weight { segment, live, searched_dead: fields.u64()? });
        }
        let is_sound = list.shards <= list.runs.iter().fold(0, |sum, run| run.entries.saturating_add(sum))
            && list.weights.is_sorted_by(|a, b| a.segment < b.segment)
            && list.weights.iter().all(|weight| weight.live.max(weight.searched_dead) < 1 << 48);
        is_sound.then_some(list)
    }
}
