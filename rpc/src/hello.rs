//! Protocol versions that this node speaks, and the check that a peer speaks one of them.

use ashlar_proto::call as wire;
use tonic::Status;

/// Newest and oldest supported version of the protocol between nodes. Raised by any change that an older node
/// could not read.
pub(crate) const HELLO: wire::Hello = wire::Hello { protocol: 1, protocol_oldest: 1 };

/// Whether the other side's versions and ours overlap.
pub(crate) fn check_hello(theirs: wire::Hello) -> Result<(), Status> {
    if theirs.protocol >= HELLO.protocol_oldest && HELLO.protocol >= theirs.protocol_oldest {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "incompatible releases: the peer supports versions {} to {} of the protocol, this node {} to {}",
        theirs.protocol_oldest, theirs.protocol, HELLO.protocol_oldest, HELLO.protocol
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_that_overlap_understand_each_other() {
        let hello = |protocol, protocol_oldest| wire::Hello { protocol, protocol_oldest };
        assert!(check_hello(HELLO).is_ok());
        assert!(check_hello(hello(HELLO.protocol + 1, HELLO.protocol)).is_ok());
        assert!(check_hello(hello(HELLO.protocol + 2, HELLO.protocol + 1)).is_err());
        assert!(check_hello(hello(HELLO.protocol_oldest - 1, 0)).is_err());
    }
}
