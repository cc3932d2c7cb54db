//! Translates a metered module with wasmi, and calls it. No other file knows the engine.

use crate::check::{CALL, FUEL, INITIALIZE, MEMORY, RECEIVE};
use crate::imports::{Host, Import};
use crate::limits::{LOCALS, NESTED_CALLS, OPERANDS};
use crate::meter::LACKS_MEMORY;
use crate::{Ending, EngineFailure, Fault, Metered, Outcome, State};
use wasmi::{
    CompilationMode, Config, Engine, Error, Extern, Func, FuncType, Global, Instance, Memory, Module,
    ResumableCall, Store, TrapCode, Val, ValType,
};

/// Four times what the deepest calls need for their values, so that [`NESTED_CALLS`] always binds first.
const STACK_BYTES: usize = 4 * NESTED_CALLS * (LOCALS + OPERANDS) * size_of::<u64>();

/// What a call is given.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// What the import `input` reads, or `message` in a receiver.
    pub input: &'a [u8],
    /// The fuel that the call may use.
    pub fuel: u32,
    /// The longest output.
    pub max_output: usize,
}

/// A contract that is ready for calls. It has an engine of its own, because an engine never frees code.
#[derive(Debug)]
pub struct Contract {
    module: Module,
    imports: Vec<Import>,
    instance_fuel: u64,
}

/// The export through which an instance is entered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    Call,
    Receive,
}

/// A message, as the import `send` got it.
#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) to: Vec<u8>,
    pub(crate) data: Vec<u8>,
}

/// The import that has suspended the call, with its arguments.
type Suspended = Option<(Import, [u32; 4])>;

impl Contract {
    /// Translates all functions of a module.
    ///
    /// # Errors
    /// If the engine fails.
    pub fn new(metered: &Metered) -> Result<Self, EngineFailure> {
        let mut config = Config::default();
        config.compilation_mode(CompilationMode::Eager);
        config.set_max_recursion_depth(NESTED_CALLS).set_max_stack_height(STACK_BYTES);
        // Otherwise each contract could keep megabytes after one deep call.
        config.set_max_cached_stacks(0);
        let module = Module::new(&Engine::new(&config), &metered.wasm).map_err(EngineFailure::of)?;
        Ok(Self { module, imports: metered.imports.clone(), instance_fuel: metered.instance_fuel })
    }

    /// Runs `_initialize`, if the module has it, and then `call`, in a new instance. Delivers no message:
    /// [`crate::run_call`] does.
    ///
    /// # Errors
    /// If the engine fails, or the machine lacks memory.
    pub fn call(&self, call: &Call<'_>, state: &mut dyn State) -> Result<Outcome, EngineFailure> {
        self.step((Entry::Call, call), state, &mut Vec::new())
    }

    pub(crate) fn takes_messages(&self) -> bool {
        self.imports.contains(&Import::Message)
    }

    /// Like [`Contract::call`], for either entry. `sent` has all messages of the transaction so far.
    pub(crate) fn step(
        &self,
        (entry, call): (Entry, &Call<'_>),
        state: &mut dyn State,
        sent: &mut Vec<Sent>,
    ) -> Result<Outcome, EngineFailure> {
        let out_of_fuel = Outcome { ending: Ending::Failed(Fault::OutOfFuel), fuel: call.fuel.into() };
        let Some(fuel) = u64::from(call.fuel).checked_sub(self.instance_fuel) else { return Ok(out_of_fuel) };
        let mut running = Running::new(self, fuel.cast_signed())?;
        let mut ending = None;
        for name in [INITIALIZE, if entry == Entry::Call { CALL } else { RECEIVE }] {
            if let (None, Some(function)) = (&ending, running.instance.get_func(&running.store, name)) {
                ending = running.enter(function, (entry, call), state, sent)?;
            }
        }
        match running.fuel_left()? {
            ..0 => Ok(out_of_fuel),
            LACKS_MEMORY => Err(EngineFailure::of("the machine lacks memory")),
            left => Ok(Outcome {
                ending: ending.unwrap_or(Ending::Committed(Vec::new())),
                fuel: u64::from(call.fuel) - left.cast_unsigned(),
            }),
        }
    }
}

/// The instance of one call.
struct Running {
    store: Store<Suspended>,
    instance: Instance,
    memory: Memory,
    fuel: Global,
}

impl Running {
    fn new(contract: &Contract, fuel_left: i64) -> Result<Self, EngineFailure> {
        let mut store = Store::new(contract.module.engine(), None);
        let imports: Vec<_> = contract.imports.iter().map(|import| suspending(&mut store, *import)).collect();
        let instance = Instance::new(&mut store, &contract.module, &imports).map_err(EngineFailure::of)?;
        let exports = instance.get_memory(&store, MEMORY).zip(instance.get_global(&store, FUEL));
        let (memory, fuel) = exports.ok_or_else(|| EngineFailure::of("an export is missing"))?;
        fuel.set(&mut store, Val::I64(fuel_left)).map_err(EngineFailure::of)?;
        Ok(Self { store, instance, memory, fuel })
    }

    fn fuel_left(&self) -> Result<i64, EngineFailure> {
        self.fuel.get(&self.store).i64().ok_or_else(|| EngineFailure::of("the fuel is no number"))
    }

    /// Runs an exported function, and serves its imports. Returns `None` if the function returns.
    fn enter(
        &mut self,
        function: Func,
        (entry, call): (Entry, &Call<'_>),
        state: &mut dyn State,
        sent: &mut Vec<Sent>,
    ) -> Result<Option<Ending>, EngineFailure> {
        let mut step = function.call_resumable(&mut self.store, &[], &mut []);
        loop {
            let (paused, (import, arguments)) = match (step, self.store.data_mut().take()) {
                (Ok(ResumableCall::Finished), None) => return Ok(None),
                (Ok(ResumableCall::HostTrap(paused)), Some(suspended)) => (paused, suspended),
                (Ok(_), _) => return Err(EngineFailure::of("a call has paused without a reason")),
                (Err(error), _) => return fault_of(&error).map(|fault| Some(Ending::Failed(fault))),
            };
            let mut fuel = self.fuel_left()?;
            let memory = self.memory.data_mut(&mut self.store);
            let served = Host { entry, call, sent, state, memory, fuel: &mut fuel }.serve(import, arguments);
            self.fuel.set(&mut self.store, Val::I64(fuel)).map_err(EngineFailure::of)?;
            match served {
                Ok(result) => step = paused.resume(&mut self.store, result.map(Val::I32).as_slice(), &mut []),
                Err(ending) => return Ok(Some(ending)),
            }
        }
    }
}

/// A function that notes its arguments, and suspends the call.
fn suspending(store: &mut Store<Suspended>, import: Import) -> Extern {
    let (parameters, results) = import.arity();
    let of_type = FuncType::new(vec![ValType::I32; parameters], vec![ValType::I32; results]);
    let function = Func::new(store, of_type, move |mut caller, given, _| {
        let argument = |at| given.get(at).and_then(Val::i32).unwrap_or(0).cast_unsigned();
        *caller.data_mut() = Some((import, std::array::from_fn(argument)));
        Err(Error::i32_exit(0))
    });
    function.into()
}

/// Engines divide traps differently, so the faults are coarse.
fn fault_of(error: &Error) -> Result<Fault, EngineFailure> {
    use TrapCode as Trap;
    match error.as_trap_code() {
        Some(Trap::UnreachableCodeReached) => Ok(Fault::Unreachable),
        Some(Trap::MemoryOutOfBounds) => Ok(Fault::Address),
        Some(Trap::TableOutOfBounds | Trap::IndirectCallToNull | Trap::BadSignature) => {
            Ok(Fault::IndirectCall)
        }
        Some(Trap::IntegerDivisionByZero | Trap::IntegerOverflow | Trap::BadConversionToInteger) => {
            Ok(Fault::Arithmetic)
        }
        Some(Trap::StackOverflow) => Ok(Fault::TooDeep),
        _ => Err(EngineFailure::of(error)),
    }
}
