//! Demands the password of a user, by HTTP's Basic scheme.

use super::problem::Problem;
use crate::Users;
use crate::serve::Connection;
use crate::users::{LoginError, Pass};
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;

/// No name and password are longer.
const MAX_HEADER_BYTES: usize = 4_096;

pub(super) async fn guard(State(users): State<Users>, request: Request, next: Next) -> Response {
    let header = request.headers().get(header::AUTHORIZATION).cloned();
    match pass(&users, header, request.extensions().get().cloned()).await {
        // A write that has begun may still take effect, so this is no refusal.
        Ok(pass) => pass.admit(next.run(request)).await.unwrap_or_else(|| {
            let why = "the user's password has changed during the request";
            Problem::plain(StatusCode::SERVICE_UNAVAILABLE, why).into_response()
        }),
        Err(LoginError::Busy) => Problem::busy("too many passwords wait to be checked").into_response(),
        Err(LoginError::Wrong) => {
            let problem =
                Problem::plain(StatusCode::UNAUTHORIZED, "the name or the password is missing or wrong");
            let problem = problem.fix("send both by HTTP Basic authentication, as `curl --user NAME` does");
            ([(header::WWW_AUTHENTICATE, r#"Basic realm="quorate", charset="UTF-8""#)], problem)
                .into_response()
        }
    }
}

/// Logins take turns, so a connection remembers its last one. Another header makes it forget, or a guesser behind
/// the same load balancer could tell a wrong password by the wait.
async fn pass(
    users: &Users,
    header: Option<HeaderValue>,
    connection: Option<Connection>,
) -> Result<Pass, LoginError> {
    let header = header.filter(|header| header.len() <= MAX_HEADER_BYTES).ok_or(LoginError::Wrong)?;
    let (client, last) = connection.map(|one| (one.client, one.login)).unwrap_or_default();
    let known = {
        let mut last = crate::lock(&last);
        last.take_if(|(known, _)| !bool::from(known.as_bytes().ct_eq(header.as_bytes())));
        last.as_ref().and_then(|(_, token)| users.check(token)).filter(|pass| !pass.has_expired)
    };
    if let Some(pass) = known {
        return Ok(pass);
    }
    let (name, password) = credentials(&header).ok_or(LoginError::Wrong)?;
    let token = users.log_in(&name, password, client).await?;
    let pass = users.check(&token).ok_or(LoginError::Wrong)?;
    *crate::lock(&last) = Some((header, token));
    Ok(pass)
}

fn credentials(header: &HeaderValue) -> Option<(String, String)> {
    let (scheme, encoded) = header.to_str().ok()?.split_once(' ')?;
    let text = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (name, password) = text.split_once(':').filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    Some((name.to_owned(), password.to_owned()))
}
