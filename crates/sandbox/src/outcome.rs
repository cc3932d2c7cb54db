//! How a call ends.

/// The result of a call, which is the same on every replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// How the call ended.
    pub ending: Ending,
    /// The fuel that it used. After [`Fault::OutOfFuel`], that is all it had.
    pub fuel: u64,
}

/// How a call ended. Unless it has committed, the caller must discard its writes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ending {
    /// The contract accepted the call, with this output.
    Committed(Vec<u8>),
    /// The contract refused the call, with this output.
    Refused(Vec<u8>),
    /// The sandbox ended the call.
    Failed(Fault),
}

/// Why the sandbox ended a call. The texts become outputs of transactions, so they must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// A charge exceeded the fuel that was left.
    #[error("out of fuel")]
    OutOfFuel,
    /// See [`crate::limits::NESTED_CALLS`].
    #[error("calls nest too deep")]
    TooDeep,
    /// See [`crate::limits::KEY_BYTES`].
    #[error("key too long")]
    LongKey,
    /// See [`crate::limits::VALUE_BYTES`].
    #[error("value too long")]
    LongValue,
    /// See [`crate::Call::max_output`].
    #[error("output too long")]
    LongOutput,
    /// The contract executed `unreachable`.
    #[error("trap: unreachable")]
    Unreachable,
    /// An instruction or an import was given an address outside the memory.
    #[error("trap: address outside the memory")]
    Address,
    /// `call_indirect` found no function of its type.
    #[error("trap: bad indirect call")]
    IndirectCall,
    /// An integer was divided by zero, or a quotient or a converted float did not fit.
    #[error("trap: arithmetic")]
    Arithmetic,
    /// See [`crate::limits::MESSAGE_BYTES`].
    #[error("message too long")]
    LongMessage,
    /// See [`crate::limits::MESSAGES`].
    #[error("too many messages")]
    TooManyMessages,
    /// The receiver of a message has used `input` or `has_role`.
    #[error("trap: a message has no caller")]
    NoCaller,
    /// A called contract has used `message`.
    #[error("trap: a call has no message")]
    NoMessage,
}

impl Fault {
    /// Whether the call has exceeded a limit. Otherwise it has trapped.
    pub const fn is_limit(self) -> bool {
        matches!(
            self,
            Self::OutOfFuel
                | Self::TooDeep
                | Self::LongKey
                | Self::LongValue
                | Self::LongOutput
                | Self::LongMessage
                | Self::TooManyMessages
        )
    }
}

/// The engine has failed, or the machine lacks memory. This says nothing about the contract.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the engine for contracts has failed: {0}")]
pub struct EngineFailure(String);

impl EngineFailure {
    /// A failure with this cause.
    pub fn of(why: impl ToString) -> Self {
        Self(why.to_string())
    }
}
