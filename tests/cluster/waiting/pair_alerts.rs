//! Lets each member of a pair fail, and checks the alerts about quorums.

use support::harness::{Place, until};
use support::pair::in_step;
use support::prometheus::{Prometheus, lacks_prometheus};

#[test]
fn the_alerts_tell_which_member_of_a_pair_is_away() {
    if lacks_prometheus() {
        return;
    }
    let place = Place::new();
    let net = place.testnet(&["--standby"]);
    let prometheus = Prometheus::beside(place.dir.path(), &[net.api(0), net.api(1)]);
    let expect = |expected: &[&str]| {
        until(&format!("the alerts are {expected:?}"), || {
            prometheus.catch_up();
            let alerts = prometheus.alerts();
            ["NodeDown", "NoQuorum", "NoFaultTolerated", "Unreplicated"]
                .iter()
                .all(|name| alerts.contains(*name) == expected.contains(name))
        });
    };
    in_step(&net);
    expect(&[]);

    net.succeed(&["testnet", "kill", "1"]);
    net.succeed(&["kv", "put", "a", "1"]);
    expect(&["NodeDown", "NoFaultTolerated", "Unreplicated"]);

    net.succeed(&["testnet", "start", "1"]);
    in_step(&net);
    net.succeed(&["testnet", "kill", "0"]);
    expect(&["NodeDown", "NoQuorum"]);
}
