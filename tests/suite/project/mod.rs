//! Rules of the code base, and its examples.

mod architecture;
mod cpu_cost;
mod examples;
