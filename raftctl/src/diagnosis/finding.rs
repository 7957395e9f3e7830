//! A diagnosed problem and its remedy.

use std::fmt;

use raft_engine::ServerId;
use serde_json::{Value, json};

use super::Problem;
use crate::output::Exit;

/// The health of a group, also used as the severity of a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Health {
    Healthy,
    /// The members look healthy, but a specified address could not be queried.
    Unconfirmed,
    /// The group is available, but something needs attention.
    Degraded,
    /// The group cannot serve requests.
    Unavailable,
    /// No server could be queried.
    Unknown,
}

impl Health {
    /// Returns the highest severity among the findings.
    pub(crate) fn of(findings: &[Finding]) -> Self {
        findings.iter().map(|finding| finding.severity).max().unwrap_or(Self::Healthy)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
            Self::Unconfirmed | Self::Unknown => "unknown",
        }
    }

    pub(crate) fn exit(self) -> Exit {
        match self {
            Self::Healthy => Exit::Done,
            Self::Unconfirmed | Self::Degraded => Exit::Failed,
            Self::Unavailable | Self::Unknown => Exit::Unavailable,
        }
    }
}

/// A problem: its cause, the evidence for it, and the steps to fix it.
pub(crate) struct Finding {
    pub(super) severity: Health,
    pub(crate) problem: Problem,
    pub(super) server: Option<ServerId>,
    pub(super) cause: String,
    /// Supporting messages reported by servers.
    evidence: Vec<String>,
    /// The steps, in order. The first must make sense alone, because `raftctl view` shows it at the top of the page.
    pub(super) remedy: Vec<String>,
}

impl Finding {
    pub(crate) fn degraded(problem: Problem, cause: impl Into<String>) -> Self {
        let (evidence, remedy) = (Vec::new(), Vec::new());
        Self { severity: Health::Degraded, problem, server: None, cause: cause.into(), evidence, remedy }
    }

    pub(super) fn unavailable(problem: Problem, cause: impl Into<String>) -> Self {
        Self { severity: Health::Unavailable, ..Self::degraded(problem, cause) }
    }

    pub(super) fn with_severity(self, severity: Health) -> Self {
        Self { severity, ..self }
    }

    pub(crate) fn evidence(mut self, evidence: impl IntoIterator<Item = String>) -> Self {
        self.evidence.extend(evidence);
        self
    }

    pub(crate) fn step(mut self, step: impl Into<String>) -> Self {
        self.remedy.push(step.into());
        self
    }

    pub(crate) fn json(&self) -> Value {
        json!({
            "code": self.problem.code(),
            "severity": self.severity.name(),
            "server": self.server.map(|id| id.0),
            "cause": self.cause,
            "evidence": self.evidence,
            "remedy": self.remedy,
        })
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "PROBLEM: {}", self.cause)?;
        self.evidence.iter().try_for_each(|evidence| writeln!(f, "  Evidence: {evidence}"))?;
        writeln!(f, "  What to do:")?;
        (1..).zip(&self.remedy).try_for_each(|(number, step)| writeln!(f, "    {number}. {step}"))
    }
}
