//! Decides whether a module is a contract, section by section, and writes its metered form.
//!
//! The metered module has one more type, two more functions and one more global: see [`crate::meter`].
//! They come last, so no index changes, and the validated code cannot name them.

use crate::fuel;
use crate::imports::Import;
use crate::limits::{ITEMS, MODULE_BYTES, NAME_BYTES, PAGE_BYTES, PAGES, PARAMETERS};
use crate::meter::{self, Hidden, need_number};
use crate::rejection::{Rejection, at_most, shown};
use wasm_encoder::{CodeSection, Encode, ExportKind, ExportSection, MemorySection, RawSection, SectionId};
use wasmparser::{
    ConstExpr, DataKind, ElementItems, ElementKind, ExternalKind, FuncType, FuncValidatorAllocations,
    Operator, Parser, Payload, RefType, SectionLimited, TypeRef, ValidPayload, Validator, WasmFeatures,
};

/// Reference types are on only for the long encoding of `call_indirect`, and bulk memory for two
/// instructions. The checks of this crate refuse the rest of both.
const FEATURES: WasmFeatures = WasmFeatures::WASM1
    .union(WasmFeatures::SIGN_EXTENSION)
    .union(WasmFeatures::SATURATING_FLOAT_TO_INT)
    .union(WasmFeatures::BULK_MEMORY)
    .union(WasmFeatures::REFERENCE_TYPES);

pub(crate) const MEMORY: &str = "memory";
pub(crate) const CALL: &str = "call";
pub(crate) const RECEIVE: &str = "receive";
pub(crate) const INITIALIZE: &str = "_initialize";
/// The name under which the metered module exports the fuel that is left.
pub(crate) const FUEL: &str = "fuel";

/// A module that has passed [`check`], with its charges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metered {
    pub(crate) wasm: Vec<u8>,
    pub(crate) imports: Vec<Import>,
    pub(crate) instance_fuel: u64,
    skips_start: bool,
}

impl Metered {
    /// What each call pays before its first instruction.
    pub const fn instance_fuel(&self) -> u64 {
        self.instance_fuel
    }

    /// Whether the module imports a function that only rules with messages offer: see
    /// [`quorate_types::contracts::ContractRules::has_messages`].
    pub fn has_later_imports(&self) -> bool {
        !self.imports.iter().all(|import| import.is_first())
    }

    /// Whether other contracts can send the module messages.
    pub fn takes_messages(&self) -> bool {
        self.imports.contains(&Import::Message)
    }

    /// Whether the module seems to set itself up in `_start`, which never runs.
    pub const fn skips_start(&self) -> bool {
        self.skips_start
    }
}

/// Checks a binary module, in time linear in its size. A module that passes can always be instantiated.
///
/// # Errors
/// If the module is invalid, too large, or needs something that contracts lack.
pub fn check(wasm: &[u8]) -> Result<Metered, Rejection> {
    at_most("bytes", wasm.len() as u64, MODULE_BYTES)?;
    if !Parser::is_core_wasm(wasm) {
        return Err(Rejection::Invalid("it does not begin like a binary module of version 1".to_owned()));
    }
    let (mut parser, mut validator) = (Parser::new(0), Validator::new_with_features(FEATURES));
    parser.set_features(FEATURES);
    let (mut module, mut allocations) =
        (Module { wasm, ..Module::default() }, FuncValidatorAllocations::default());
    for payload in parser.parse_all(wasm) {
        let payload = payload?;
        if let ValidPayload::Func(function, body) = validator.payload(&payload)? {
            let (mut function, hidden) = (function.into_validator(allocations), module.hidden());
            module.code.raw(&meter::function(&body, &mut function, hidden)?);
            allocations = function.into_allocations();
        } else {
            module.read(payload)?;
        }
    }
    module.finish()
}

/// The entries of a section, as they were encoded.
#[derive(Clone, Copy, Default)]
struct Entries<'w> {
    count: u32,
    bytes: &'w [u8],
}

/// What the sections so far have said. The validator has seen each of them first.
#[derive(Default)]
struct Module<'w> {
    wasm: &'w [u8],
    /// The sections to copy, by their ids.
    copied: [Entries<'w>; 12],
    types: Vec<FuncType>,
    /// The type of each function, beginning with the imported ones.
    functions: Vec<u32>,
    imports: Vec<Import>,
    table_entries: u64,
    elements: u64,
    pages: u64,
    max_pages: u64,
    data_bytes: usize,
    has_memory: bool,
    has_start: bool,
    call: Option<u32>,
    receive: Option<u32>,
    initialize: Option<u32>,
    code: CodeSection,
}

impl<'w> Module<'w> {
    fn read(&mut self, payload: Payload<'w>) -> Result<(), Rejection> {
        match payload {
            Payload::TypeSection(section) => {
                let types = self.copy(SectionId::Type, "types", section)?.into_iter_err_on_gc_types();
                types.into_iter().try_for_each(|found| self.add_type(found?))
            }
            Payload::ImportSection(section) => {
                let mut imports = self.copy(SectionId::Import, "functions", section)?.into_iter();
                imports.try_for_each(|import| self.add_import(&import?))
            }
            Payload::FunctionSection(section) => {
                for of_type in self.copy(SectionId::Function, "functions", section)? {
                    self.functions.push(of_type?);
                }
                at_most("functions", self.functions.len() as u64, ITEMS)
            }
            Payload::TableSection(section) => {
                at_most("tables", section.count().into(), 1)?;
                let mut tables = self.copy(SectionId::Table, "tables", section)?.into_iter();
                tables.try_for_each(|table| self.set_table(table?.ty))
            }
            Payload::MemorySection(section) => section.into_iter().try_for_each(|one| self.set_memory(one?)),
            Payload::GlobalSection(section) => {
                let mut globals = self.copy(SectionId::Global, "globals", section)?.into_iter();
                globals.try_for_each(|global| need_number(global?.ty.content_type))
            }
            Payload::ExportSection(section) => section.into_iter().try_for_each(|one| self.add_export(one?)),
            Payload::StartSection { .. } => Err(Rejection::Start),
            Payload::ElementSection(section) => {
                let mut segments = self.copy(SectionId::Element, "segments", section)?.into_iter();
                segments.try_for_each(|segment| self.add_elements(segment?))
            }
            Payload::DataSection(section) => {
                let mut segments = self.copy(SectionId::Data, "segments", section)?.into_iter();
                segments.try_for_each(|segment| self.add_data(&segment?))
            }
            Payload::CustomSection(section) => check_name(section.name()),
            _ => Ok(()),
        }
    }

    /// Keeps the entries of `section` for the metered module.
    fn copy<T>(
        &mut self,
        id: SectionId,
        what: &'static str,
        section: SectionLimited<'w, T>,
    ) -> Result<SectionLimited<'w, T>, Rejection> {
        at_most(what, section.count().into(), ITEMS)?;
        let bytes = &self.wasm[section.original_position()..section.range().end];
        self.copied[id as usize] = Entries { count: section.count(), bytes };
        Ok(section)
    }

    const fn count(&self, id: SectionId) -> u32 {
        self.copied[id as usize].count
    }

    fn add_type(&mut self, found: FuncType) -> Result<(), Rejection> {
        at_most("parameters in one function", found.params().len() as u64, PARAMETERS)?;
        found.params().iter().chain(found.results()).try_for_each(|value| need_number(*value))?;
        self.types.push(found);
        Ok(())
    }

    fn add_import(&mut self, import: &wasmparser::Import<'_>) -> Result<(), Rejection> {
        if let TypeRef::Func(of_type) = import.ty
            && let Some(known) = Import::find(import.module, import.name, &self.types[of_type as usize])
        {
            self.functions.push(of_type);
            self.imports.push(known);
            return Ok(());
        }
        Err(Rejection::Import(format!("{}.{}", shown(import.module), shown(import.name))))
    }

    fn set_table(&mut self, table: wasmparser::TableType) -> Result<(), Rejection> {
        if table.element_type != RefType::FUNCREF {
            return Err(Rejection::forbidden("reference types"));
        }
        self.table_entries = table.initial;
        at_most("table entries", table.initial, ITEMS)
    }

    fn set_memory(&mut self, memory: wasmparser::MemoryType) -> Result<(), Rejection> {
        (self.pages, self.max_pages) = (memory.initial, memory.maximum.unwrap_or(u64::MAX).min(PAGES.into()));
        at_most("pages of initial memory", memory.initial, PAGES as usize)
    }

    fn add_export(&mut self, export: wasmparser::Export<'_>) -> Result<(), Rejection> {
        check_name(export.name)?;
        let is_entry = export.kind == ExternalKind::Func
            && self.types[self.functions[export.index as usize] as usize] == FuncType::new([], []);
        match export.name {
            MEMORY => self.has_memory = export.kind == ExternalKind::Memory,
            CALL => self.call = is_entry.then_some(export.index),
            RECEIVE => self.receive = is_entry.then_some(export.index),
            INITIALIZE if is_entry => self.initialize = Some(export.index),
            INITIALIZE => {
                return Err(Rejection::Export("`_initialize` as a function without parameters or result"));
            }
            "_start" => self.has_start = is_entry,
            _ => {}
        }
        Ok(())
    }

    fn add_elements(&mut self, segment: wasmparser::Element<'_>) -> Result<(), Rejection> {
        let (ElementKind::Active { offset_expr, .. }, ElementItems::Functions(items)) =
            (segment.kind, segment.items)
        else {
            return Err(Rejection::forbidden("a segment that is not a list of functions for the table"));
        };
        self.elements += u64::from(items.count());
        let fits = offset(&offset_expr)? + u64::from(items.count()) <= self.table_entries;
        if fits { Ok(()) } else { Err(Rejection::Segment("table")) }
    }

    fn add_data(&mut self, segment: &wasmparser::Data<'_>) -> Result<(), Rejection> {
        let DataKind::Active { offset_expr, .. } = &segment.kind else {
            return Err(Rejection::forbidden("a passive segment"));
        };
        self.data_bytes += segment.data.len();
        let fits = offset(offset_expr)? + segment.data.len() as u64 <= self.pages * u64::from(PAGE_BYTES);
        if fits { Ok(()) } else { Err(Rejection::Segment("memory")) }
    }

    const fn hidden(&self) -> Hidden {
        Hidden {
            fuel: self.count(SectionId::Global),
            first_helper: self.count(SectionId::Import) + self.count(SectionId::Function),
        }
    }

    fn finish(mut self) -> Result<Metered, Rejection> {
        let segments = u64::from(self.count(SectionId::Element) + self.count(SectionId::Data));
        at_most("segments", segments, ITEMS)?;
        let globals = u64::from(self.count(SectionId::Global));
        let items = self.functions.len() as u64 + globals + segments + self.table_entries + self.elements;
        let of_memory = self.pages * fuel::of_bytes(PAGE_BYTES as usize) + fuel::of_bytes(self.data_bytes);
        let wasm = self.write()?;
        let skips_start = self.has_start && self.initialize.is_none();
        Ok(Metered {
            wasm,
            imports: self.imports,
            instance_fuel: items * fuel::ITEM + of_memory,
            skips_start,
        })
    }

    fn write(&mut self) -> Result<Vec<u8>, Rejection> {
        let (exports, mut out) = (self.exports()?, wasm_encoder::Module::new());
        let helpers = meter::helpers(self.hidden(), self.max_pages);
        let mut helper_types = Vec::new();
        for helper in &helpers {
            self.count(SectionId::Type).encode(&mut helper_types);
            self.code.function(helper);
        }
        let mut memory = MemorySection::new();
        memory.memory(wasm_encoder::MemoryType {
            minimum: self.pages,
            maximum: Some(self.max_pages),
            memory64: false,
            shared: false,
            page_size_log2: None,
        });
        self.extend(&mut out, SectionId::Type, Entries { count: 1, bytes: meter::HELPER_TYPE });
        self.extend(&mut out, SectionId::Import, Entries::default());
        self.extend(&mut out, SectionId::Function, Entries { count: 2, bytes: &helper_types });
        self.extend(&mut out, SectionId::Table, Entries::default());
        out.section(&memory);
        self.extend(&mut out, SectionId::Global, Entries { count: 1, bytes: meter::FUEL_GLOBAL });
        out.section(&exports);
        self.extend(&mut out, SectionId::Element, Entries::default());
        out.section(&self.code);
        self.extend(&mut out, SectionId::Data, Entries::default());
        Ok(out.finish())
    }

    fn exports(&self) -> Result<ExportSection, Rejection> {
        if !self.has_memory {
            return Err(Rejection::Export("its memory as `memory`"));
        }
        let call = self.call.ok_or(Rejection::Export("`call` as a function without parameters or result"))?;
        let mut exports = ExportSection::new();
        exports.export(MEMORY, ExportKind::Memory, 0).export(CALL, ExportKind::Func, call);
        exports.export(FUEL, ExportKind::Global, self.hidden().fuel);
        if let Some(initialize) = self.initialize {
            exports.export(INITIALIZE, ExportKind::Func, initialize);
        }
        // W8: the export alone proves nothing, because version 6 of the rules ignores unknown ones.
        if self.imports.contains(&Import::Message) {
            let missing = Rejection::Export("`receive` as a function without parameters or result");
            exports.export(RECEIVE, ExportKind::Func, self.receive.ok_or(missing)?);
        }
        Ok(exports)
    }

    /// Writes the module's own entries of a section, and then `added`.
    fn extend(&self, out: &mut wasm_encoder::Module, id: SectionId, added: Entries<'_>) {
        let (own, mut data) = (self.copied[id as usize], Vec::new());
        (own.count + added.count).encode(&mut data);
        data.extend_from_slice(own.bytes);
        data.extend_from_slice(added.bytes);
        out.section(&RawSection { id: id.into(), data: &data });
    }
}

/// The parser has the same limit, but may change it in another version.
fn check_name(name: &str) -> Result<(), Rejection> {
    at_most("bytes in one name", name.len() as u64, NAME_BYTES)
}

/// Where a segment begins.
fn offset(expression: &ConstExpr<'_>) -> Result<u64, Rejection> {
    match expression.get_operators_reader().read()? {
        Operator::I32Const { value } => Ok(value.cast_unsigned().into()),
        _ => Err(Rejection::forbidden("a segment whose offset is no constant")),
    }
}
