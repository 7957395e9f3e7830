//! Tests of storage on a disk in memory. A power cut loses, tears or reorders writes that were not synced.

mod backups;
mod crash;
mod damage;
mod full_disk;
mod golden;
mod lost_names;
mod newer;
mod recovery;
mod repair;
mod retries;
mod rules;
mod snapshots;
mod world;
