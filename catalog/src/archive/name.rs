//! The keys of the archive's objects. Numbers have 16 hexadecimal digits, so that keys sort by them.

use ashlar_types::{GroupId, ObjectKey, Timestamp};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub group: GroupId,
    pub lineage: u64,
    pub item: Item,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    Base {
        index: u64,
        part: u64,
    },
    /// The log entries from `first` to `last`, both included.
    Entries {
        last: u64,
        first: u64,
    },
    /// `history` counts the restores and recoveries of group 0.
    Head {
        history: u64,
        time: Timestamp,
        number: u64,
    },
}

impl Name {
    /// The beginning of all keys of a group.
    pub fn prefix(group: GroupId) -> String {
        format!("{:016x}/", group.0)
    }

    pub fn key(&self) -> ObjectKey {
        let item = match self.item {
            Item::Base { index, part } => format!("base/{index:016x}/{part:016x}"),
            Item::Entries { last, first } => format!("entries/{last:016x}/{first:016x}"),
            Item::Head { history, time, number } => {
                format!("head/{history:016x}/{:016x}/{number:016x}", time.0)
            }
        };
        ObjectKey::parse(&format!("{}{:016x}/{item}", Self::prefix(self.group), self.lineage))
            .expect("it is short and not empty")
    }

    pub fn parse(key: &ObjectKey) -> Option<Self> {
        let hex = |text| u64::from_str_radix(text, 16).ok();
        let [group, lineage, item @ ..] = &Vec::from_iter(key.as_str().split('/'))[..] else { return None };
        let item = match *item {
            ["base", index, part] => Item::Base { index: hex(index)?, part: hex(part)? },
            ["entries", last, first] => Item::Entries { last: hex(last)?, first: hex(first)? },
            ["head", history, time, number] => {
                Item::Head { history: hex(history)?, time: Timestamp(hex(time)?), number: hex(number)? }
            }
            _ => return None,
        };
        Some(Self { group: GroupId(hex(group)?.try_into().ok()?), lineage: hex(lineage)?, item })
    }
}
