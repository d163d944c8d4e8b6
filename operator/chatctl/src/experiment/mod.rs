//! Runs experiments. An experiment compares arms (room and autoscaler configurations) by applying the same
//! load to a separate room for each arm.
//!
//! Each module depends only on the modules in earlier steps of this list:
//!
//! 1. [`load`] and [`metrics`] define what is applied to a room and what is measured.
//! 2. [`spec`] parses the manifest.
//! 3. [`scaling`] decides how many nodes a room has during a run.
//! 4. [`results`] stores and evaluates the measurements.
//! 5. [`report`] presents the results in the terminal and in files.
//! 6. [`real_runs`] and [`simulation`] execute the runs.

#[cfg(test)]
mod compatibility_tests;
mod input;
mod load;
mod metrics;
mod real_runs;
mod report;
mod results;
mod scaling;
mod signals;
mod simulation;
mod spec;
#[cfg(test)]
mod study_tests;

pub(crate) use self::{
    real_runs::{
        cluster::{
            job::{JobOptions, run as run_job},
            manifest::print_manifest,
        },
        local::{
            RunOptions,
            calibrate::{CalibrateOptions, calibrate},
            run,
        },
    },
    report::{compare, regenerate_report},
    results::thresholds::ThresholdsViolated,
    simulation::command::{SimulateOptions, simulate},
};
