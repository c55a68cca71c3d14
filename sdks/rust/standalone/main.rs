//! `test.sh` appends these declarations to the program that it makes from the guide.

#[cfg(test)]
mod sink;
#[cfg(test)]
mod telemetry;
