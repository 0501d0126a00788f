//! Admin calls as an operator's script makes them: JSON in and out, through the table of methods.

use crate::{
    host::Member,
    operations::world::{Failed, World},
};
use serde_json::Value;

impl World {
    /// On any node. The inner error is the message of a refusal.
    pub(super) fn call(
        &mut self,
        method: &'static str,
        request: Value,
    ) -> Result<Result<Value, String>, Failed> {
        let machine = self.any()?;
        self.call_on(machine, method, request)
    }

    pub(super) fn call_on(
        &mut self,
        machine: usize,
        method: &'static str,
        request: Value,
    ) -> Result<Result<Value, String>, Failed> {
        let config = self.cluster.machines[machine].config();
        let reply = self.on(machine, move |running| Member(running, config).call(method, request))?;
        if let Err(refusal) = &reply {
            self.note(format_args!("{method} is refused: {refusal}"));
        }
        Ok(reply)
    }

    /// A refusal is a violation.
    pub(super) fn answer(&mut self, method: &'static str, request: Value) -> Result<Value, Failed> {
        self.call(method, request)?.map_err(|refusal| Failed(format!("{method} is refused: {refusal}")))
    }
}

pub(super) fn entries(list: &Value) -> &[Value] {
    list.as_array().expect("it is a list")
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().expect("it is a text")
}
