//! Parses the texts that hold settings for `psql`: URLs, `name=value` pairs, service files and password files.

use crate::error::{Error, Result};
use percent_encoding::percent_decode_str;

/// Names and values in the order of their text.
pub(super) type Pairs = Vec<(String, Vec<u8>)>;

/// It quotes nothing, since any part of a malformed text can belong to the password.
fn malformed(why: &str) -> Error {
    Error::Location(why.to_owned())
}

/// Where the user and the password end.
fn end_of_login(url: &str) -> Option<usize> {
    let (before, after) = url.split_once('@')?;
    let Some((start, _)) = before.split_once('/') else { return Some(before.len()) };
    // Unlike `psql`, we take a password with a plain slash, unless its start makes sense as a port.
    let (_, port) = start.rsplit_once(':').filter(|_| !start.contains('[') && !before.contains('?'))?;
    (after.contains('/') || port.parse::<u16>().is_err()).then_some(before.len())
}

fn host_and_port(server: &str) -> Option<(&str, &str)> {
    match server.strip_prefix('[') {
        Some(rest) => rest.split_once("]:").or_else(|| Some((rest.strip_suffix(']')?, ""))),
        None => Some(server.split_once(':').unwrap_or((server, ""))),
    }
}

/// Parses what follows `postgres://`.
pub(super) fn url(text: &str) -> Result<Pairs> {
    let (login, rest) = end_of_login(text).map_or(("", text), |at| (&text[..at], &text[at + 1..]));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (place, parameters) = rest.split_once('?').unwrap_or((rest, ""));
    let (servers, database) = place.split_once('/').unwrap_or((place, ""));
    if servers.contains('@') {
        return Err(malformed("the URL has a second @: pass the password in PGPASSWORD"));
    }
    let servers: Option<Vec<_>> = servers.split(',').map(host_and_port).collect();
    let servers = servers.ok_or_else(|| malformed("a host in the URL is not of the form [ADDRESS]:PORT"))?;
    let (hosts, ports): (Vec<&str>, Vec<&str>) = servers.into_iter().unzip();
    let (hosts, ports) = (hosts.join(","), ports.join(","));
    let mut pairs = vec![
        ("user", user),
        ("password", password),
        ("host", hosts.as_str()),
        ("port", ports.as_str()),
        ("dbname", database),
    ];
    pairs.retain(|(_, value)| !value.is_empty());
    let parameters = parameters.split('&').filter(|parameter| !parameter.is_empty());
    let parameters: Option<Vec<_>> = parameters.map(|parameter| parameter.split_once('=')).collect();
    let parameters = parameters.ok_or_else(|| malformed("a parameter in the URL lacks its ="))?;
    // Several `host=` are a list of servers. `psql` would drop all but the last.
    let all =
        |wanted: &str| Vec::from_iter(parameters.iter().filter(|pair| pair.0 == wanted).map(|pair| pair.1));
    let is_list = all("host").len() > 1 || all("hostaddr").len() > 1;
    let lists = ["host", "hostaddr", "port"].map(|name| (name, all(name).join(",")));
    for &(name, value) in &parameters {
        let list = lists.iter().find(|(listed, _)| is_list && *listed == name);
        pairs.push((name, list.map_or(value, |(_, list)| list.as_str())));
    }
    let decoded = |(name, value): (&str, &str)| -> (String, Vec<u8>) {
        (percent_decode_str(name).decode_utf8_lossy().into_owned(), percent_decode_str(value).collect())
    };
    Ok(pairs.into_iter().map(decoded).collect())
}

/// Reads up to the first byte that `is_end`, unless a backslash precedes it. Also returns what follows that
/// byte, if there is one.
fn unescaped(text: &[u8], is_end: fn(&u8) -> bool) -> (Vec<u8>, Option<&[u8]>) {
    let (mut value, mut bytes) = (Vec::new(), text.iter());
    while let Some(byte) = bytes.next() {
        if is_end(byte) {
            return (value, Some(bytes.as_slice()));
        }
        value.push(if *byte == b'\\' { *bytes.next().unwrap_or(byte) } else { *byte });
    }
    (value, None)
}

/// Parses a text such as `host=db dbname='my shop'`.
pub(super) fn keywords(text: &str) -> Result<Pairs> {
    let (mut pairs, mut rest) = (Pairs::new(), text.as_bytes().trim_ascii());
    while !rest.is_empty() {
        let (name, after) = unescaped(rest, |byte| *byte == b'=');
        let after = after.ok_or_else(|| malformed("a setting lacks its ="))?.trim_ascii_start();
        let (value, after) = match after.strip_prefix(b"'") {
            Some(quoted) => match unescaped(quoted, |byte| *byte == b'\'') {
                (_, None) => return Err(malformed("a value lacks its closing quote")),
                closed => closed,
            },
            None => unescaped(after, u8::is_ascii_whitespace),
        };
        pairs.push((String::from_utf8_lossy(name.trim_ascii()).into_owned(), value));
        rest = after.unwrap_or_default().trim_ascii_start();
    }
    Ok(pairs)
}

/// The section `name` of a service file, if it has one.
pub(super) fn service(file: &str, name: &str) -> Result<Option<Pairs>> {
    let mut lines =
        file.lines().map(str::trim_ascii).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let heading = format!("[{name}]");
    if !lines.any(|line| line.starts_with(&heading)) {
        return Ok(None);
    }
    let mut pairs = Pairs::new();
    for line in lines.take_while(|line| !line.starts_with('[')) {
        let (name, value) =
            line.split_once('=').ok_or_else(|| malformed("a line of the service file lacks its ="))?;
        pairs.push((name.to_owned(), value.as_bytes().to_vec()));
    }
    Ok(Some(pairs))
}

/// The password in the first line of a password file that fits a host, a port, a database and a user.
pub(super) fn password(file: &[u8], wanted: [&str; 4]) -> Option<Vec<u8>> {
    file.split(|byte| *byte == b'\n').filter(|line| !line.starts_with(b"#")).find_map(|line| {
        let mut rest = &line[..line.iter().rposition(|byte| *byte != b'\r').map_or(0, |last| last + 1)];
        for field in wanted {
            let (found, after) = unescaped(rest, |byte| *byte == b':');
            if !rest.starts_with(b"*:") && found != field.as_bytes() {
                return None;
            }
            rest = after?;
        }
        Some(unescaped(rest, |byte| *byte == b':').0)
    })
}

#[cfg(test)]
mod tests {
    use super::{Pairs, keywords, password, url};

    fn shown(pairs: Pairs) -> String {
        let pair = |(name, value): (String, Vec<u8>)| format!("{name}={}", String::from_utf8_lossy(&value));
        Vec::from_iter(pairs.into_iter().map(pair)).join("|")
    }

    #[test]
    fn a_url_has_only_the_parts_that_it_names() {
        for (text, expected) in [
            ("", ""),
            ("db/shop", "host=db|dbname=shop"),
            (
                "ann:a%40b@[::1]:6,db/?options=-c%20a=b&",
                "user=ann|password=a@b|host=::1,db|port=6,|options=-c a=b",
            ),
            ("ann:a?b@%2Ftmp", "user=ann|password=a?b|host=/tmp"),
            ("ann:a/b@db", "user=ann|password=a/b|host=db"),
            ("ann:1/b@db/shop", "user=ann|password=1/b|host=db|dbname=shop"),
            ("?host=a&port=1&port=2", "host=a|port=1|port=2"),
            ("?host=a&host=b&port=1", "host=a,b|host=a,b|port=1"),
            ("db:6/a@b", "host=db|port=6|dbname=a@b"),
            ("db:6/?user=a@b&sslkey=/c", "host=db|port=6|user=a@b|sslkey=/c"),
        ] {
            assert_eq!(shown(url(text).unwrap()), expected, "{text}");
        }
    }

    #[test]
    fn values_may_be_quoted_and_escaped() {
        let pairs = keywords(r" host = db  dbname='Ann\'s shop' user=a\ b password='' port=").unwrap();
        assert_eq!(shown(pairs), "host=db|dbname=Ann's shop|user=a b|password=|port=");
        assert!(keywords("host=db shop").is_err() && keywords("host='db").is_err());
    }

    #[test]
    fn the_first_fitting_line_has_the_password() {
        let file =
            b"#*:*:*:*:no\n\\*:*:*:*:no\n\\:\\:1:6:*:ann:a\\:b\\\\:more\r\n*:*:*:ann:later\r\n*:*:*:bob";
        assert_eq!(password(file, ["::1", "6", "shop", "ann"]).unwrap(), b"a:b\\");
        assert_eq!(password(file, ["::1", "7", "shop", "ann"]).unwrap(), b"later");
        assert_eq!(password(file, ["::1", "6", "shop", "bob"]), None);
    }
}
