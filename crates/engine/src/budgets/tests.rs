use super::*;
use quorate_types::roles::{Budget, DAY_MS};

fn allowance(client: u8, used: u64) -> Allowance {
    let mut usage = Usage::default();
    usage.charge(used);
    Allowance { client: PublicKey([client; 32]), budget: Budget(1_000), usage }
}

#[test]
fn bytes_that_the_ledger_never_charges_exhaust_a_budget() {
    let (mut pooled, unused) = (PooledBytes::default(), allowance(1, 0));
    assert_eq!(pooled.take((&unused, Account::Data), 999, Wall(0)), Ok(()));
    assert_eq!(pooled.take((&unused, Account::Data), 501, Wall(0)), Ok(()));
    assert_eq!(pooled.take((&unused, Account::Data), 1, Wall(DAY_MS / 2)), Err(1));
    assert_eq!(pooled.take((&unused, Account::Members), 1, Wall(DAY_MS / 2)), Ok(()));
    assert_eq!(pooled.take((&allowance(2, 0), Account::Data), 1, Wall(DAY_MS / 2)), Ok(()));
    assert_eq!(pooled.take((&unused, Account::Data), 1, Wall(DAY_MS / 2 + 1)), Ok(()));
}

#[test]
fn the_count_of_the_ledger_applies_too_and_refusals_cost_nothing() {
    let mut pooled = PooledBytes::default();
    assert_eq!(pooled.take((&allowance(1, 2_000), Account::Data), 5_000, Wall(0)), Err(DAY_MS + 1));
    assert_eq!(pooled.take((&allowance(1, 0), Account::Data), 5_000, Wall(0)), Ok(()));
    pooled.refund((allowance(1, 0).client, Account::Data), 5_000);
    assert_eq!(pooled.take((&allowance(1, 0), Account::Data), 1, Wall(0)), Ok(()));
    assert_eq!(
        pooled.take((&Allowance { budget: Budget(0), ..allowance(2, 0) }, Account::Data), 1, Wall(0)),
        Err(u64::MAX)
    );
}
