//! Data that earlier releases wrote, read by this one: `tests/samples` has a folder for each.
//!
//! `scripts/test-upgrade.sh` upgrades a running cluster; these tests need no earlier release.

mod support;

mod upgrade {
    mod arriving;
    mod clusters;
    mod directories;
    mod fields;
    mod formats;
    mod frames;
    mod large;
    mod ordered;
    mod pages;
    mod patches;
    mod samples;
    mod slots;
    mod streams;
    mod too_old;
    mod weights;
}
