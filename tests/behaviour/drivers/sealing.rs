//! The calls for sealed values.

use quorate_client::sealed::{
    Disclosure, DisclosureError, Name, Opener, Reader, ReaderKey, Recipient, Written,
};
use quorate_client::{
    Client, Error, LedgerId, Operation, Operations, Receipt, public_key_from_text, public_key_to_text,
};
use serde_json::{Value, json};
use std::time::Duration;

/// Rust's calls have no options, since the compiler refuses any further argument.
async fn write_by(client: &Client, way: &str, name: &str, value: Vec<u8>) -> Result<(), Error> {
    let (kv, lasts) = (client.kv(), Duration::from_secs(600));
    let put = Operations(vec![Operation::Put { key: name.into(), value: value.clone() }]);
    match way {
        "put" => drop(kv.put(name, value).await?),
        "put_for" => drop(kv.put_for(name, value, lasts).await?),
        "put_if_absent" => drop(kv.put_if_absent(name, value).await?),
        "cas" => drop(kv.cas(name, None, value).await?),
        "append" => drop(client.topic(name).append(value).await?),
        "execute" => drop(client.execute(&put).await?),
        "sign" => {
            let signed = client.sign_async(&put).await?;
            drop(client.submit(signed).await?);
        }
        "execute_payload" => drop(client.execute_payload("absent", &value).await?),
        "contract.call" => drop(client.contract("absent").call(value).await?),
        _ => {
            let writer = client.writer();
            let pending = match way {
                "writer.put" => writer.put(name, value),
                "writer.put_for" => writer.put_for(name, value, lasts),
                "writer.append" => writer.append(name, value),
                other => panic!("there is no way {other}"),
            };
            pending.await?;
        }
    }
    Ok(())
}

pub(crate) async fn call(client: &Client, call: &str, args: &[Value]) -> Result<Value, Error> {
    let word = |at: usize| args[at].as_str().expect("a string");
    let bytes = |at: usize| hex::decode(word(at)).expect("hex");
    let words = |at: usize| args[at].as_array().expect("a list").iter().filter_map(Value::as_str);
    let ledgers = |at| Vec::from_iter(words(at).map(|id| id.parse::<LedgerId>().expect("an id")));
    let name = || if word(0) == "key" { Name::key(word(1)) } else { Name::topic(word(1)) };
    let opener = |keys, boxed: usize| {
        let keys = words(keys).map(ReaderKey::read_file).collect::<Result<Vec<_>, _>>()?;
        let opener = Opener::new(client.trust().ledger(), &keys);
        let opener = if args[boxed].is_null() { opener } else { opener.with_box(bytes(boxed)) };
        Ok::<_, Error>(ledgers(boxed + 1).into_iter().fold(opener, Opener::sealed_on))
    };
    Ok(match call {
        "publish_reader" => {
            client.publish_reader(&ReaderKey::read_file(word(0))?.public()).await.map(|_| Value::Null)?
        }
        "write_by" => write_by(client, word(0), word(1), bytes(2)).await.map(|()| Value::Null)?,
        "seal" => {
            let recipient = |text: &str| match text.strip_prefix('@') {
                Some(path) => Reader::read_file(path).map(Recipient::from),
                None => Ok(public_key_from_text(text).expect("a key").into()),
            };
            let readers = words(3).map(recipient).collect::<Result<Vec<_>, _>>()?;
            if args[4] == true {
                let sealed = client.seal_detached(&bytes(2), &name(), &readers).await?;
                json!({ "stored": hex::encode(sealed.stored), "box": sealed.boxed.map(hex::encode) })
            } else {
                json!({ "stored": hex::encode(client.seal(&bytes(2), &name(), &readers).await?), "box": null })
            }
        }
        "unseal" => {
            let opened = opener(3, 4)?.open(&bytes(2), &name())?;
            json!({
                "value": hex::encode(opened.value), "author": public_key_to_text(&opened.author),
                "commitment": opened.commitment.to_string(),
            })
        }
        "open" => {
            let keys = words(1).map(ReaderKey::read_file).collect::<Result<Vec<_>, _>>()?;
            json!(client.open(word(0), &keys).await?.map(|opened| hex::encode(opened.value)))
        }
        "open_stored" => {
            let keys = words(3).map(ReaderKey::read_file).collect::<Result<Vec<_>, _>>()?;
            let opener = Opener::new(client.trust().ledger(), &keys);
            let written =
                args[4].as_u64().map_or(Written::Unknown, |index| Written::Entry { index, height: 0 });
            json!(hex::encode(client.authors().open(&opener, &bytes(2), &name(), written).await?.value))
        }
        "disclose" => {
            let receipt = Receipt::from_json(word(0)).map_err(DisclosureError::from)?;
            let operation = serde_json::from_value(args[2].clone()).expect("an index");
            match opener(1, 3)?.whole_transaction().disclose(&client.trust(), receipt, operation) {
                Err(DisclosureError::Sealed(error)) => return Err(error.into()),
                made => json!(made?.to_json()),
            }
        }
        "verify_disclosure" => {
            let disclosure = Disclosure::from_json(word(0))?;
            let proven = disclosure.verify(&client.trust(), &ledgers(1))?;
            json!({
                "kind": proven.name.kind(), "name": crate::text(proven.name.bytes()),
                "value": hex::encode(disclosure.value), "author": public_key_to_text(&proven.author),
                "sender": public_key_to_text(&proven.sender), "height": proven.receipt.height.get(),
                "read": proven.is_read,
            })
        }
        other => panic!("there is no call {other}"),
    })
}
