//! Gives Python the status of each gateway, with the fields that the API declares.

use crate::call::Call;
use crate::connection::Connection;
use crate::convert::{Any, ToPy, class};
use prost_reflect::{DescriptorPool, DynamicMessage, MapKey, ReflectMessage, Value};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate_client::{GatewayError, v1};
use std::sync::LazyLock;

exports!(status;);

static API: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(quorate_api::DESCRIPTORS).expect("the build has made the descriptors")
});

impl ToPy for Result<v1::Status, GatewayError> {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let kind = API.get_message_by_name("quorate.v1.Status").expect("the API has this message");
        let mut message = DynamicMessage::new(kind);
        match self {
            Ok(status) => message.transcode_from(status).expect("the descriptors are those of the messages"),
            Err(error) => return error.message.to_py(py),
        }
        Value::Message(message).to_py(py)
    }
}

impl ToPy for Value {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        match self {
            Self::Bool(value) => value.into_bound_py_any(py),
            Self::I32(value) | Self::EnumNumber(value) => value.into_bound_py_any(py),
            Self::I64(value) => value.into_bound_py_any(py),
            Self::U32(value) => value.into_bound_py_any(py),
            Self::U64(value) => value.into_bound_py_any(py),
            Self::F32(value) => value.into_bound_py_any(py),
            Self::F64(value) => value.into_bound_py_any(py),
            Self::String(value) => value.into_bound_py_any(py),
            Self::Bytes(value) => value[..].into_bound_py_any(py),
            Self::List(values) => values
                .iter()
                .map(|value| value.to_py(py))
                .collect::<PyResult<Vec<_>>>()?
                .into_bound_py_any(py),
            Self::Map(entries) => {
                let map = PyDict::new(py);
                for (key, value) in entries {
                    map.set_item(Self::from(MapKey::clone(key)).to_py(py)?, value.to_py(py)?)?;
                }
                Ok(map.into_any())
            }
            Self::Message(message) => {
                let (fields, mut present) = (PyDict::new(py), Vec::new());
                for field in message.descriptor().fields() {
                    fields.set_item(field.name(), message.get_field(&field).to_py(py)?)?;
                    present.extend(message.has_field(&field).then(|| field.name().to_owned()));
                }
                class!(py, "unproven.Report").call1((fields, present))
            }
        }
    }
}

#[pyfunction]
fn status(connection: &Connection) -> PyResult<Call> {
    connection.call(|client| async move { Ok(client.status().await) })
}
