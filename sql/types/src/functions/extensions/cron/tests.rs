//! Schedules. Time 0 is the beginning of Saturday, 2000-01-01.

use super::*;

#[test]
fn the_next_run_is_that_of_cron() {
    for (schedule, expected_us) in [
        (" 59 Seconds", 59 * SECOND_US),
        ("* * * * *", MINUTE_US),
        ("*/20 * * * *", 20 * MINUTE_US),
        ("40,7-30/5 2 * * *", 127 * MINUTE_US),
        ("0 0 * * 7", DAY_US),
        ("0 0 * * MON-fri", 2 * DAY_US),
        ("0 0 13 * 5", 6 * DAY_US),
        ("0 0 */2 * 0", 8 * DAY_US),
        ("0 0 $ feb *", 59 * DAY_US),
        ("0 0 29 2 *", 59 * DAY_US),
        ("0 0 31 2,3 *", 90 * DAY_US),
        ("@yearly", 366 * DAY_US),
    ] {
        assert_eq!(next_run(schedule, 0).unwrap(), Some(expected_us), "{schedule}");
    }
    assert_eq!(next_run("0 0 30 2 *", 0).unwrap(), None);
    assert_eq!(next_run("1 second", i64::MAX).unwrap(), None);
}

#[test]
fn invalid_schedules_are_refused() {
    let long = "1,".repeat(MAX_SCHEDULE_BYTES) + "1 * * * *";
    for schedule in
        ["", "0 seconds", "60 seconds", "* * * * * *", "60 * * * *", "*/0 * * * *", "5-1 * * * *", long.as_str()]
    {
        assert_eq!(next_run(schedule, 0).unwrap_err().code(), "22023", "{schedule}");
    }
    assert_eq!(next_run("@reboot", 0).unwrap_err().code(), "0A000");
}
