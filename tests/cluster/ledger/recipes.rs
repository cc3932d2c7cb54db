//! Runs the commands of docs/develop/recipes.md, and then those of docs/develop/import-export.md.

use super::guides::run_page;
use support::harness::Place;

#[test]
fn the_commands_of_the_recipes_run() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let pages = [
        include_str!("../../../docs/develop/recipes.md"),
        include_str!("../../../docs/develop/import-export.md"),
    ];
    run_page(&net, &pages.concat(), 19);
    let read = |name| std::fs::read_to_string(net.dir().join(name)).unwrap();
    assert_eq!(read("reports.txt").lines().count(), 1);
    assert_eq!(read("stored.txt"), "from the second holder\n");
    assert_eq!(read("new.yaml"), read("app.yaml"));
}
