//! Properties of scaling by an objective, checked in the simulated room over seeded families of loads.

mod run;
mod safety;
mod seasons;
