//! Clients that outlive a call, each with one writer and one watch.

use crate::{Request, connect, failed, text};
use futures_util::future::join_all;
use quorate_client::{Changes, Client, Error, Writer};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Mutex;

static KEPT: Mutex<BTreeMap<u64, Arc<Kept>>> = Mutex::const_new(BTreeMap::new());

pub(crate) struct Kept {
    pub(crate) client: Client,
    writer: OnceLock<Writer>,
    watch: Mutex<Option<Changes>>,
}

impl Kept {
    /// The client that `request` names, or a new one.
    pub(crate) async fn of(request: &Request) -> Result<Arc<Self>, Error> {
        match (request.kept, request.call.as_str()) {
            (None, _) | (_, "connect") => {}
            (Some(number), "close") => return Ok(KEPT.lock().await.remove(&number).expect("a client")),
            (Some(number), _) => return Ok(Arc::clone(&KEPT.lock().await[&number])),
        }
        let client = connect(request).await?;
        let new = Arc::new(Self { client, writer: OnceLock::new(), watch: Mutex::default() });
        KEPT.lock().await.extend(request.kept.map(|number| (number, Arc::clone(&new))));
        Ok(new)
    }

    pub(crate) async fn next(&self, prefix: &str, from: u64) -> Result<Value, Error> {
        let mut watch = self.watch.lock().await;
        let (height, change) =
            watch.get_or_insert_with(|| self.client.kv().watch(prefix, from)).next().await?;
        Ok(json!({ "gist": (height, change.value.as_deref().map(text)) }))
    }

    pub(crate) async fn writes(&self, keys: &[Value]) -> Value {
        let writer = self.writer.get_or_init(|| self.client.writer().go_on_after_failure());
        let put = |key: &Value| writer.put_for(key.as_str().expect("a key"), "v", Duration::from_secs(600));
        let results = join_all(keys.iter().map(put)).await.into_iter();
        let answers = results.map(|result| result.map_or_else(|error| failed(&error.into()), |_| json!({})));
        json!({ "gist": Vec::from_iter(answers) })
    }
}
