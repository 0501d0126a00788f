//! What is said of a machine: checks with their stable ids, and what came of them.

use serde::{Deserialize, Serialize};
use std::fmt::{self, Display};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub id: Check,
    pub state: State,
    /// A path, an address or a setting; empty for the machine itself.
    pub about: String,
    /// What was seen, in numbers.
    pub seen: String,
    /// What to do; empty where nothing is to be done.
    pub todo: String,
}

/// From good to bad.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    Ok,
    /// A node runs, and something of it is weaker or slower than it could be, or is not known.
    Warning,
    /// A node does not start or does not keep its promises.
    Failed,
}

macro_rules! checks {
    ($($variant:ident $id:literal,)*) => {
        /// Ids never change their meaning: scripts and documents name them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Check {
            $(#[serde(rename = $id)] $variant,)*
        }

        impl Check {
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            pub fn id(self) -> &'static str {
                match self {
                    $(Self::$variant => $id,)*
                }
            }
        }
    };
}

checks! {
    Directory "directory",
    FileSystem "file-system",
    MountOptions "mount-options",
    Space "space",
    Device "device",
    Sectors "sectors",
    WriteCache "write-cache",
    Flush "flush",
    SharedDevice "shared-device",
    Kernel "kernel",
    Clock "clock",
    ClockSource "clock-source",
    Memory "memory",
    Sizing "sizing",
    OpenFiles "open-files",
    FileSize "file-size",
    Port "port",
    Peer "peer",
    ClockOffset "clock-offset",
    RoundTrip "round-trip",
    Mtu "mtu",
    Bandwidth "bandwidth",
}

impl Finding {
    pub fn ok(id: Check, about: impl Display, seen: impl Into<String>) -> Self {
        Self { id, state: State::Ok, about: about.to_string(), seen: seen.into(), todo: String::new() }
    }

    pub fn warning(id: Check, about: impl Display, seen: impl Into<String>, todo: impl Into<String>) -> Self {
        Self { state: State::Warning, todo: todo.into(), ..Self::ok(id, about, seen) }
    }

    pub fn failed(id: Check, about: impl Display, seen: impl Into<String>, todo: impl Into<String>) -> Self {
        Self { state: State::Failed, todo: todo.into(), ..Self::ok(id, about, seen) }
    }
}

impl Display for Check {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.id())
    }
}
