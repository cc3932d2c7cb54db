//! Determines which commands need the user's key.

use super::{Access, Block, Command, Kv, Lease, Member, Node, Operators, Rules, Topic, Tx};

/// What a command does with the key of the user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum KeyUse {
    /// The command signs transactions.
    #[default]
    Signs,
    /// The command reads the ledger. Only a private ledger requires a key for that.
    Reads,
    /// The command requests only public information, so it needs no key.
    Nothing,
}

impl Command {
    pub(crate) fn key_use(&self) -> KeyUse {
        match self {
            Self::Status | Self::Health { deep: false } | Self::Node(Node::Status { .. }) => KeyUse::Nothing,
            Self::Kv(Kv::Get { consistency, .. }) if consistency != "ordered" => KeyUse::Reads,
            Self::Why
            | Self::History(_)
            | Self::Kv(Kv::List { .. } | Kv::Watch { .. })
            | Self::Topic(Topic::List { .. } | Topic::Read { .. } | Topic::Watch { .. })
            | Self::Tx(Tx::Show { .. } | Tx::Status { .. })
            | Self::Block(Block::Show { .. } | Block::List { .. } | Block::Watch { .. })
            | Self::Lease(Lease::Show { .. })
            | Self::Member(Member::List)
            | Self::Client(Access::List { .. } | Access::Show { .. })
            | Self::Operator(Operators::List)
            | Self::Rules(Rules::Show) => KeyUse::Reads,
            _ => KeyUse::Signs,
        }
    }
}
