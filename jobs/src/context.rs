//! What background jobs work on, and the state that they publish for `ashlar status`.

use crate::{housekeeping::metadata_copy::DriveCopies, lifecycle::WaitingRules, progress::Progress};
use ashlar_gateway::gateway::Gateway;
use ashlar_member::member::Member;
use std::sync::Arc;

pub struct Context {
    pub member: Arc<Member>,
    pub gateway: Arc<Gateway>,
    pub waiting_rules: WaitingRules,
    pub copies: DriveCopies,
    pub progress: Progress,
}

impl Context {
    pub fn new(gateway: Arc<Gateway>) -> Self {
        Self {
            member: Arc::clone(&gateway.member),
            gateway,
            waiting_rules: WaitingRules::default(),
            copies: DriveCopies::default(),
            progress: Progress::default(),
        }
    }
}
