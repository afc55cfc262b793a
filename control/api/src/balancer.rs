//! The answer to a load balancer's check while a primary is in doubt.
//!
//! The primary cannot tell a slow log from a partition behind which it has been replaced. In the first case its sessions must
//! stay, in the second they must move at once. The balancer can tell, because a successor passes the same check, and HAProxy
//! says so with `http-check send-state`. Only availability rests on this: a primary in doubt begins no statement.

use axum::http::{HeaderMap, StatusCode};

/// The header in which HAProxy sends its view of a server, for example `UP 2/3; name=writes/compute1; node=lb;
/// weight=1/2; scur=13/22; qcur=0`.
const STATE_HEADER: &str = "x-haproxy-server-state";

/// Returns the response to a load balancer's check while this primary does not know whether it has been replaced. The
/// check accepts primaries. `is_exclusive` means that it does not accept replicas.
pub(crate) fn in_doubt(headers: &HeaderMap, is_exclusive: bool, is_overdue: bool) -> StatusCode {
    match headers.get(STATE_HEADER).and_then(|state| has_other_server(state.to_str().ok()?)) {
        Some(false) => StatusCode::OK,
        _ if is_overdue => StatusCode::SERVICE_UNAVAILABLE,
        Some(true) if is_exclusive => StatusCode::SERVICE_UNAVAILABLE,
        // Sessions stay, and new ones go to the replicas.
        Some(true) => StatusCode::NOT_FOUND,
        None => StatusCode::OK,
    }
}

/// Returns whether another server of the HAProxy backend is up. The field `weight` holds this server's weight, and the
/// total weight of the servers that accept connections.
fn has_other_server(state: &str) -> Option<bool> {
    let (own, total) = state.split(';').find_map(|field| field.trim().strip_prefix("weight="))?.split_once('/')?;
    let own = own.parse::<u32>().ok()?;
    let total = total.parse::<u32>().ok()?;
    Some(total > if state.starts_with("UP") { own } else { 0 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_primary_in_doubt_keeps_its_clients_until_there_is_another() {
        // For writes, for writes when overdue, for reads.
        for (state, expected) in [
            ("UP; name=writes/a; weight=1/1; scur=2/2", [200, 200, 200]),
            ("DOWN; name=writes/a; weight=1/0", [200, 200, 200]),
            ("UP 1/2; name=writes/a; weight=1/2", [503, 503, 404]),
            ("DOWN; name=writes/a; weight=1/1", [503, 503, 404]),
            ("NOLB; name=reads/a; weight=1/1", [503, 503, 404]),
            ("", [200, 503, 200]),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(STATE_HEADER, state.parse().unwrap());
            let found = [(true, false), (true, true), (false, false)]
                .map(|(is_exclusive, is_overdue)| in_doubt(&headers, is_exclusive, is_overdue).as_u16());
            assert_eq!(found, expected, "{state}");
        }
    }
}
