//! Validates the code of a function, and splices in its charges.
//!
//! A hidden global holds the fuel that is left. Each run subtracts its price, and traps if the rest is
//! negative. Two hidden helpers charge for the instructions whose work depends on an operand.

use crate::fuel::{BYTES_PER_UNIT, HEAVY, LOCAL, PLAIN, RUN};
use crate::limits::{BRANCH_TARGETS, FUNCTION_BYTES, LOCALS, OPERANDS, PAGE_BYTES};
use crate::rejection::{Rejection, at_most};
use wasm_encoder::{BlockType, Function, InstructionSink};
use wasmparser::{BinaryReader, FuncValidator, FunctionBody, Operator, ValType, ValidatorResources};

/// `(func (param i32) (result i32))`
pub(crate) const HELPER_TYPE: &[u8] = &[0x60, 1, 0x7f, 1, 0x7f];
/// `(global (mut i64) (i64.const 0))`
pub(crate) const FUEL_GLOBAL: &[u8] = &[0x7e, 1, 0x42, 0, 0x0b];
/// What a module leaves in its fuel before it traps, if the machine has refused it memory that it may have.
pub(crate) const LACKS_MEMORY: i64 = i64::MAX;

/// The indexes of what metering adds to a module.
#[derive(Clone, Copy)]
pub(crate) struct Hidden {
    pub(crate) fuel: u32,
    pub(crate) first_helper: u32,
}

/// Returns the metered body of a function.
pub(crate) fn function(
    body: &FunctionBody<'_>,
    validator: &mut FuncValidator<ValidatorResources>,
    hidden: Hidden,
) -> Result<Vec<u8>, Rejection> {
    let (bytes, start) = (body.as_bytes(), body.range().start);
    at_most("bytes in one function", bytes.len() as u64, FUNCTION_BYTES)?;
    let mut reader = body.get_binary_reader();
    validator.read_locals(&mut reader)?;
    at_most("locals in one function", validator.len_locals().into(), LOCALS)?;
    body.get_locals_reader()?.into_iter().try_for_each(|locals| need_number(locals?.1))?;

    let mut out = bytes[..reader.original_position() - start].to_vec();
    let (mut run, mut price) = (Vec::new(), u64::from(validator.len_locals()) * LOCAL);
    while !reader.eof() {
        let at = reader.original_position();
        price += price_of(reader.clone())?;
        let operator = reader.read_operator()?;
        validator.op(at, &operator)?;
        at_most("operands on the stack of one function", validator.operand_stack_height().into(), OPERANDS)?;
        if matches!(operator, Operator::MemoryCopy { .. } | Operator::MemoryFill { .. }) {
            InstructionSink::new(&mut run).call(hidden.first_helper);
        }
        if matches!(operator, Operator::MemoryGrow { .. }) {
            InstructionSink::new(&mut run).call(hidden.first_helper + 1);
        } else {
            run.extend_from_slice(&bytes[at - start..reader.original_position() - start]);
        }
        if ends_run(&operator) {
            if price > 0 {
                let amount = (price + RUN).cast_signed();
                charge(InstructionSink::new(&mut out).global_get(hidden.fuel).i64_const(amount), hidden);
            }
            out.append(&mut run);
            price = 0;
        }
    }
    validator.finish(reader.original_position())?;
    Ok(out)
}

const fn ends_run(operator: &Operator<'_>) -> bool {
    matches!(
        operator,
        Operator::Loop { .. } | Operator::If { .. } | Operator::Else | Operator::End | Operator::BrIf { .. }
    )
}

/// The price of the instruction at which `reader` stands. This list also decides what is allowed.
fn price_of(mut reader: BinaryReader<'_>) -> Result<u64, Rejection> {
    let forbidden = |what| Err(Rejection::forbidden(what));
    Ok(match reader.read_u8()? {
        // nop, else, end
        0x01 | 0x05 | 0x0b => 0,
        // block, loop, if. An engine may have to move a block's result at its end.
        opcode @ 0x02..=0x04 => match reader.read_u8()? {
            0x40 if opcode != 0x04 => 0,
            0x40 | 0x7c..=0x7f => PLAIN,
            _ => return forbidden("a block with parameters, several results or a reference"),
        },
        // br_table
        0x0e => {
            at_most("targets in one branch", reader.read_var_u32()?.into(), BRANCH_TARGETS).map(|()| PLAIN)?
        }
        // calls; loads and stores; memory.grow; divisions and remainders of i32, and of i64
        0x10 | 0x11 | 0x28..=0x3e | 0x40 | 0x6d..=0x70 | 0x7f..=0x82 => HEAVY,
        // clz, ctz and popcnt of i32, and of i64; arithmetic with floats; conversions to and from them
        0x67..=0x69 | 0x79..=0x7b | 0x8b..=0xa6 | 0xa8..=0xab | 0xae..=0xbb => HEAVY,
        // unreachable; other branches; drop, select; variables; all other instructions for numbers
        0x00 | 0x0c | 0x0d | 0x0f | 0x1a | 0x1b | 0x20..=0x24 | 0x3f..=0xc4 => PLAIN,
        0xfc => match reader.read_var_u32()? {
            // saturating conversions; memory.copy, memory.fill
            0..=7 | 10 | 11 => HEAVY,
            _ => return forbidden("an instruction for tables, passive segments or wide arithmetic"),
        },
        0x06..=0x0a | 0x18 | 0x19 | 0x1f => return forbidden("exceptions"),
        0x12 | 0x13 => return forbidden("tail calls"),
        0x14 | 0x15 | 0x1c | 0x25 | 0x26 | 0xd0..=0xd6 | 0xfb => return forbidden("reference types"),
        0xfd => return forbidden("SIMD"),
        0xfe => return forbidden("threads"),
        opcode => return Err(Rejection::Forbidden(format!("the instruction {opcode:#04x}"))),
    })
}

pub(crate) fn need_number(value: ValType) -> Result<(), Rejection> {
    match value {
        ValType::I32 | ValType::I64 | ValType::F32 | ValType::F64 => Ok(()),
        ValType::V128 => Err(Rejection::forbidden("SIMD")),
        ValType::Ref(_) => Err(Rejection::forbidden("reference types")),
    }
}

/// Takes the fuel and a price from the stack, stores the rest, and traps if that is negative.
fn charge(code: &mut InstructionSink<'_>, hidden: Hidden) {
    code.i64_sub().global_set(hidden.fuel);
    code.global_get(hidden.fuel).i64_const(0).i64_lt_s().if_(BlockType::Empty).unreachable().end();
}

/// The function that charges for a length and returns it, and the one that replaces `memory.grow`.
pub(crate) fn helpers(hidden: Hidden, max_pages: u64) -> [Function; 2] {
    let (mut pay, mut grow) = (Function::new([]), Function::new([]));

    let code = &mut pay.instructions();
    code.global_get(hidden.fuel).local_get(0).i64_extend_i32_u();
    charge(code.i64_const(BYTES_PER_UNIT.cast_signed()).i64_div_u(), hidden);
    code.local_get(0).end();

    let code = &mut grow.instructions();
    code.memory_size(0).i64_extend_i32_u().local_get(0).i64_extend_i32_u().i64_add();
    code.i64_const(max_pages.cast_signed()).i64_gt_u().if_(BlockType::Empty).i32_const(-1).return_().end();
    code.global_get(hidden.fuel).local_get(0).i64_extend_i32_u();
    charge(code.i64_const((u64::from(PAGE_BYTES) / BYTES_PER_UNIT).cast_signed()).i64_mul(), hidden);
    code.local_get(0).memory_grow(0).local_tee(0).i32_const(-1).i32_eq().if_(BlockType::Empty);
    code.i64_const(LACKS_MEMORY).global_set(hidden.fuel).unreachable().end();
    code.local_get(0).end();

    [pay, grow]
}
