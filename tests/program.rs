//! The tests of the whole program: each starts the real binary, in processes of its own. They are one binary, because each
//! more is linked anew with every change.
//!
//! `tests/run crash::` runs those of one file.

#![allow(clippy::disallowed_methods)]

mod harness;

mod admin_ports;
mod analytic;
mod any_statement;
mod as_of;
mod backpressure;
mod bad_input;
mod branches;
mod clients;
mod columnar;
mod columnar_parts;
mod compactors;
mod compose;
mod console;
mod crash;
mod ctl;
mod damage;
mod differential;
mod drivers;
mod dump;
mod dump_views;
mod encryption;
mod faults_branches;
mod faults_disk;
mod faults_kill;
mod faults_namespaces;
mod faults_network;
mod fuzz;
mod hostile;
mod interleavings;
mod isolation;
mod large_load;
mod log_archive;
mod log_cluster;
mod log_doubt;
mod log_failover;
mod log_identity;
mod long_reader;
mod migrations;
mod options;
mod outage;
mod parquet;
mod patterns;
mod pgbench;
mod plan_oracle;
mod pool;
mod privileges;
mod processes;
mod prompt;
mod psql;
mod python_drivers;
mod query_forms;
mod record;
mod replay;
mod replicas;
mod restore;
mod round_trips;
mod routines;
mod s3;
mod scale;
mod server_log;
mod tiers;
mod tpcc;
mod tpch;
mod upgrade;
