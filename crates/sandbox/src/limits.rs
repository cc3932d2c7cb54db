//! What a module and a call may not exceed.

/// The size of a module, with its custom sections.
pub const MODULE_BYTES: usize = 1 << 20;
/// The size of one function. Its charges can make it eleven times as long, and engines have limits too.
pub const FUNCTION_BYTES: usize = 512 << 10;
/// The number of types, of functions with the imported ones, of globals, of segments, and of table entries.
pub const ITEMS: usize = 10_000;
/// The parameters of a function.
pub const PARAMETERS: usize = 32;
/// The locals of a function, with its parameters.
pub const LOCALS: usize = 1_000;
/// The values on the operand stack of a function.
pub const OPERANDS: usize = 1_000;
/// The targets of one `br_table`, without its default.
pub const BRANCH_TARGETS: usize = 128 << 10;
/// The length of the name of an export or a custom section.
pub const NAME_BYTES: usize = 100_000;
/// How many functions may be active at once. `memory.grow`, `memory.copy` and `memory.fill` count as one.
pub const NESTED_CALLS: usize = 256;
/// The size of a page of memory.
pub const PAGE_BYTES: u32 = 64 << 10;
/// The size of the memory, which is 16 MiB. Beyond it, `memory.grow` returns −1.
pub const PAGES: u32 = 256;
/// The length of a key, and of a role's name.
pub const KEY_BYTES: usize = 1_024;
/// The length of a value.
pub const VALUE_BYTES: usize = 64 << 10;
/// How many messages all contracts together may send in one transaction.
pub const MESSAGES: usize = 16;
/// The length of a message.
pub const MESSAGE_BYTES: usize = 16 << 10;
/// How much of a receiver's refusal the output shows.
pub const REFUSAL_BYTES: usize = 1_024;
