//! Installs mimalloc. With the system allocator, a simulation would spend a fifth of its time on
//! allocation.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
