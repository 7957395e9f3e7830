//! Tests of the C library as its users get it: the header, the libraries, the installation, and programs in C and C++.

mod abi;
mod counter;
mod every_function;
mod install;
mod programs;
mod support;
