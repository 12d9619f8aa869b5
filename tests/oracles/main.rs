//! Tests that spend their time in their own code. Only these are compiled with optimisation, which
//! would take minutes for the whole suite.

mod geometry {
    mod antimeridian;
    mod covers;
    mod filter;
    mod scanner;
}

mod retention {
    mod protocol;
}
