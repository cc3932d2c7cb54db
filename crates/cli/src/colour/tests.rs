use super::*;

#[test]
fn the_option_wins_over_the_environment_and_that_over_the_terminal() {
    let is_on = |color: Color, is_terminal, variables: &[(&str, &str)]| {
        let variable = |name: &str| variables.iter().find(|(set, _)| *set == name).map(|(_, to)| to.into());
        color.is_on_with(is_terminal, variable)
    };
    assert!(is_on(Color::Auto, true, &[("TERM", "xterm"), ("NO_COLOR", "")]));
    assert!(!is_on(Color::Auto, false, &[("TERM", "xterm")]));
    assert!(!is_on(Color::Auto, true, &[("TERM", "dumb")]));
    assert!(!is_on(Color::Auto, true, &[("NO_COLOR", "1"), ("CLICOLOR_FORCE", "1")]));
    assert!(is_on(Color::Auto, false, &[("CLICOLOR_FORCE", "1")]));
    assert!(is_on(Color::Always, false, &[("NO_COLOR", "1"), ("TERM", "dumb")]));
    assert!(!is_on(Color::Never, true, &[("CLICOLOR_FORCE", "1")]));
}

#[test]
fn text_of_others_adds_neither_a_sequence_nor_a_line() {
    let line = Line::new(Tone::Good, "a\u{1b}[2K\nb");
    assert_eq!(line.text(false), "a\\u{1b}[2K\\nb");
    assert_eq!(line.text(true), "\u{1b}[32ma\\u{1b}[2K\\nb\u{1b}[0m");
}

#[test]
fn only_a_label_at_the_start_of_a_line_is_coloured() {
    assert_eq!(labels("  PASS  a FAIL\nplain\n"), "  \u{1b}[32mPASS\u{1b}[0m  a FAIL\nplain\n");
}

#[test]
fn a_cell_is_coloured_in_its_own_column() {
    let row = [(Tone::Plain, "normal"), (Tone::Good, "normal"), (Tone::Plain, "0")];
    assert_eq!(cells(" normal   normal  0 ", row.into_iter()), " normal   \u{1b}[32mnormal\u{1b}[0m  0 ");
}
