//! Converts values between Rust and the package's Python classes.

use crate::failure::Failure;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyByteArray, PyBytes, PyList, PyMemoryView, PyString, PyTuple};
use quorate_types::{
    Digest, Epoch, ErrorCode, LedgerId, LedgerTime, Number, PublicKey, ReplicaId, Seq, SessionId, Signature,
    StoreId, TransactionId,
};
use std::sync::{Arc, OnceLock};

pub(crate) type Any<'py> = Bound<'py, PyAny>;

pub(crate) trait ToPy {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>>;
}

pub(crate) trait FromPy: Sized {
    /// Fails with an `InputError`.
    fn from_py(value: &Any<'_>) -> PyResult<Self>;
}

/// A result that waits for a Python thread to convert it.
pub(crate) type Boxed = Box<dyn ToPy + Send + Sync>;

pub(crate) fn from_py<T: FromPy>(value: &Any<'_>) -> PyResult<T> {
    T::from_py(value)
}

pub(crate) fn not_a(what: &str, value: &Any<'_>) -> PyErr {
    let found = value.get_type().name().map_or_else(|_| String::new(), |name| name.to_string());
    Failure::input(format!("must be {what}, not {found}")).into()
}

/// The error for a variant that the Rust client has gained, and that has no class yet.
pub(crate) fn unknown(variant: &dyn std::fmt::Debug) -> PyErr {
    pyo3::exceptions::PyNotImplementedError::new_err(format!("the package has no class for {variant:?}"))
}

/// An object that is made once. Unlike `PyOnceLock`, this holds no lock meanwhile, which a fork could leave locked.
pub(crate) fn cached<'py>(
    cell: &'static OnceLock<Py<PyAny>>,
    py: Python<'py>,
    make: impl FnOnce() -> PyResult<Any<'py>>,
) -> PyResult<&'py Any<'py>> {
    if let Some(known) = cell.get() {
        return Ok(known.bind(py));
    }
    let made = make()?.unbind();
    Ok(cell.get_or_init(|| made).bind(py))
}

/// The package's class `name`, or `module.name` if the package does not export it.
pub(crate) fn find_class<'py>(py: Python<'py>, name: &str) -> PyResult<Any<'py>> {
    name.split('.').try_fold(py.import("quorate_client")?.into_any(), |outer, part| outer.getattr(part))
}

macro_rules! class {
    ($py:expr, $name:literal) => {{
        static CLASS: std::sync::OnceLock<pyo3::Py<pyo3::PyAny>> = std::sync::OnceLock::new();
        $crate::convert::cached(&CLASS, $py, || $crate::convert::find_class($py, $name))?
    }};
}

/// Calls a class with these arguments.
macro_rules! new {
    ($py:expr, $name:literal $(, $argument:expr)* $(,)?) => {
        $crate::convert::class!($py, $name).call1(($($argument.to_py($py)?,)*))
    };
}

/// Reads an attribute, and names it in the error.
pub(crate) fn field<T: FromPy>(of: &Any<'_>, name: &str) -> PyResult<T> {
    T::from_py(&of.getattr(name)?).or_else(|error| {
        Err(Failure::input(format!("{}.{name} {}", of.get_type().name()?, error.value(of.py()))).into())
    })
}

/// Converts a struct to a dataclass with the same fields in this order. `a: b` is `b` in Python.
macro_rules! to_py {
    ($rust:ty => $name:literal { $($field:ident $(: $renamed:ident)?),* }) => {
        impl $crate::convert::ToPy for $rust {
            fn to_py<'py>(&self, py: pyo3::Python<'py>) -> pyo3::PyResult<$crate::convert::Any<'py>> {
                $crate::convert::new!(py, $name $(, self.$field)*)
            }
        }
    };
}

macro_rules! name_in_python {
    ($field:ident) => {
        stringify!($field)
    };
    ($field:ident: $renamed:ident) => {
        stringify!($renamed)
    };
}

/// Like `to_py`, and also converts back.
macro_rules! record {
    ($rust:ty => $name:literal { $($field:ident $(: $renamed:ident)?),* }) => {
        $crate::convert::to_py!($rust => $name { $($field),* });

        impl $crate::convert::FromPy for $rust {
            fn from_py(value: &$crate::convert::Any<'_>) -> pyo3::PyResult<Self> {
                if !value.is_instance($crate::convert::class!(value.py(), $name))? {
                    return Err($crate::convert::not_a(concat!("a ", $name), value));
                }
                Ok(Self {
                    $($field: $crate::convert::field(value, $crate::convert::name_in_python!($field $(: $renamed)?))?),*
                })
            }
        }
    };
}

/// Converts an enum with a dataclass for each variant, in both directions.
macro_rules! variants {
    ($rust:ty, $what:literal: $($name:literal { $($field:ident),* } => ($($shape:tt)*),)*) => {
        impl $crate::convert::ToPy for $rust {
            fn to_py<'py>(&self, py: pyo3::Python<'py>) -> pyo3::PyResult<$crate::convert::Any<'py>> {
                match self {
                    $($($shape)* => $crate::convert::new!(py, $name $(, $field)*),)*
                    #[allow(unreachable_patterns, reason = "only some enums may gain variants")]
                    other => Err($crate::convert::unknown(other)),
                }
            }
        }

        impl $crate::convert::FromPy for $rust {
            fn from_py(value: &$crate::convert::Any<'_>) -> pyo3::PyResult<Self> {
                $(if value.is_instance($crate::convert::class!(value.py(), $name))? {
                    $(let $field = $crate::convert::field(value, stringify!($field))?;)*
                    return Ok($($shape)*);
                })*
                Err($crate::convert::not_a($what, value))
            }
        }
    };
}

pub(crate) use {class, name_in_python, new, record, to_py, variants};

/// How results name a gateway: HOST:PORT, or https://HOST:PORT.
pub(crate) fn address(url: &str) -> &str {
    url.strip_prefix("http://").unwrap_or(url)
}

/// Sets the `unproven` of a new result.
pub(crate) fn marked<'py>(result: Any<'py>, unproven: &[&str]) -> PyResult<Any<'py>> {
    result.getattr("__dict__")?.set_item("unproven", PyList::new(result.py(), unproven)?)?;
    Ok(result)
}

macro_rules! plain {
    ($($rust:ty: $what:literal),*) => {$(
        impl ToPy for $rust {
            fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
                self.into_bound_py_any(py)
            }
        }

        impl FromPy for $rust {
            fn from_py(value: &Any<'_>) -> PyResult<Self> {
                value.extract().or_else(|_| match value.extract::<i128>() {
                    Ok(number) => Err(Failure::input(format!("must be {}, not {number}", $what)).into()),
                    Err(_) => Err(not_a($what, value)),
                })
            }
        }
    )*};
}

plain!(bool: "a bool", u16: "an integer from 0 to 65535");
plain!(u32: "an integer from 0 to 2^32 - 1", u64: "an integer from 0 to 2^64 - 1");

impl ToPy for String {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        self.as_str().to_py(py)
    }
}

/// Each text in a layout has a length of two bytes, and the encoders panic on a longer one.
impl FromPy for String {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        let text = value.cast::<PyString>().map_err(|_| not_a("a str", value))?;
        let text: Self = text.extract().map_err(|_| Failure::input("must be valid text"))?;
        if u16::try_from(text.len()).is_err() {
            return Err(Failure::input(format!("must not be as long as {} bytes", text.len())).into());
        }
        Ok(text)
    }
}

/// Converts a type as the value that it wraps.
macro_rules! wrapper {
    ($($rust:ty),*: |$this:ident| $inner:expr, $wrap:expr) => {$(
        impl ToPy for $rust {
            fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
                let $this = self;
                $inner.to_py(py)
            }
        }

        impl FromPy for $rust {
            fn from_py(value: &Any<'_>) -> PyResult<Self> {
                from_py(value).map($wrap)
            }
        }
    )*};
}

wrapper!(Digest, LedgerId, PublicKey, Signature, StoreId, TransactionId, LedgerTime: |this| this.0, Self);
wrapper!(Epoch, Number, ReplicaId, Seq, SessionId: |this| this.get(), Self::new);

impl ToPy for Vec<u8> {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        Ok(PyBytes::new(py, self).into_any())
    }
}

impl FromPy for Vec<u8> {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        if let Ok(bytes) = value.cast::<PyBytes>() {
            Ok(bytes.as_bytes().to_vec())
        } else if value.is_instance_of::<PyByteArray>() || value.is_instance_of::<PyMemoryView>() {
            Ok(PyByteArray::from(value)?.to_vec())
        } else {
            Err(not_a("bytes", value))
        }
    }
}

impl<const N: usize> ToPy for [u8; N] {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        Ok(PyBytes::new(py, self).into_any())
    }
}

impl<const N: usize> FromPy for [u8; N] {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        let wrong =
            |bytes: Vec<u8>| Failure::input(format!("must have {N} bytes, not {}", bytes.len())).into();
        from_py::<Vec<u8>>(value)?.try_into().map_err(wrong)
    }
}

impl ToPy for &str {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        Ok(PyString::new(py, self).into_any())
    }
}

impl ToPy for ErrorCode {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        self.code().to_py(py)
    }
}

impl ToPy for () {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        Ok(py.None().into_bound(py))
    }
}

impl ToPy for Any<'_> {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        Ok(self.as_unbound().bind(py).clone())
    }
}

impl<T: ToPy + ?Sized> ToPy for Box<T> {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        (**self).to_py(py)
    }
}

impl<T: ToPy> ToPy for Arc<T> {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        (**self).to_py(py)
    }
}

impl<T: ToPy> ToPy for Option<T> {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        self.as_ref().map_or_else(|| ().to_py(py), |value| value.to_py(py))
    }
}

impl<T: FromPy> FromPy for Option<T> {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        if value.is_none() { Ok(None) } else { from_py(value).map(Some) }
    }
}

/// A tuple, since the dataclasses are frozen.
impl<T: ToPy> ToPy for Vec<T> {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let items = self.iter().map(|item| item.to_py(py)).collect::<PyResult<Vec<_>>>()?;
        Ok(PyTuple::new(py, items)?.into_any())
    }
}

impl<T: FromPy> FromPy for Vec<T> {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        let of_item = |error: PyErr| match error.value(value.py()).to_string().strip_prefix("must be") {
            Some(rest) => Failure::input(format!("must each be{rest}")).into(),
            None => error,
        };
        let items = value.try_iter().map_err(|_| not_a("a list", value))?;
        items.map(|item| from_py(&item?).map_err(of_item)).collect()
    }
}

macro_rules! tuples {
    ($(($($at:tt $part:ident),*)),*) => {$(
        impl<$($part: ToPy),*> ToPy for ($($part,)*) {
            fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
                ($(self.$at.to_py(py)?,)*).into_bound_py_any(py)
            }
        }

        impl<$($part: FromPy),*> FromPy for ($($part,)*) {
            fn from_py(value: &Any<'_>) -> PyResult<Self> {
                Ok(($(from_py::<$part>(&value.get_item($at).map_err(|_| not_a("a longer tuple", value))?)?,)*))
            }
        }
    )*};
}

tuples!((0 A, 1 B), (0 A, 1 B, 2 C), (0 A, 1 B, 2 C, 3 D));

/// An argument of a call, which the error names.
pub(crate) fn argument<T: FromPy>(value: &Any<'_>, what: &str) -> PyResult<T> {
    T::from_py(value).map_err(|error| {
        let why = error.value(value.py()).to_string();
        Failure::input(if why.starts_with("must") { format!("{what} {why}") } else { why }).into()
    })
}
