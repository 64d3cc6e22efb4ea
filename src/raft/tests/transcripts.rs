//! Replays the blocks `raft` of `tests/transcripts.md`.

use std::fmt::Write as _;

use netdb_core::transcript;

use super::world::{Letter, Loss, Step, World};
use crate::{Append, AppendResult, LogPosition, RaftMessage};

const NAMES: [&str; 3] = ["a", "b", "c"];

struct Table {
    world: World,
    dead: Option<usize>,
}

impl Table {
    fn new() -> Self {
        Self {
            world: World::settled(NAMES.len(), NAMES.len(), None),
            dead: None,
        }
    }

    fn run(&mut self, command: &str) -> String {
        let (name, event) = command.split_once(' ').unwrap();
        let node = NAMES.iter().position(|it| *it == name).unwrap();
        let step = match event {
            "proposes an entry" => Step::Propose(0),
            "campaigns" => Step::Campaign,
            "looks for what is lost" => Step::Beat(None),
            "is killed" => {
                self.dead = Some(node);
                Step::Crash(Loss::Nothing)
            }
            _ => panic!("{command}?"),
        };
        let mut text = String::new();
        self.step(node, step, &mut text);
        while self.world.letters().len() > 0 {
            let letter = self.world.take_letter(0);
            if Some(letter.to) != self.dead {
                let (from, to) = (NAMES[letter.from], NAMES[letter.to]);
                let _ = writeln!(text, "{from} → {to}: {}", words(&letter));
                self.step(letter.to, Step::Receive(letter), &mut text);
            }
        }
        text
    }

    fn step(&mut self, node: usize, step: Step, text: &mut String) {
        let (led, applied) = (self.world.leads(node), self.world.raft(node).applied());
        self.world.step(node, step);
        assert_eq!(self.world.broken, None);
        let (name, raft) = (NAMES[node], self.world.raft(node));
        if !led && self.world.leads(node) {
            let _ = writeln!(text, "{name} leads in term {}", raft.hard().term);
        }
        for index in applied + 1..=raft.applied() {
            let _ = writeln!(text, "{name} applies {index}");
        }
    }
}

fn words(letter: &Letter) -> String {
    let end = |last: &LogPosition| format!("my log ends at {} of term {}", last.index, last.term);
    match &letter.message {
        RaftMessage::PreVote { term, last } => {
            format!("would you vote for me in term {term}? {}", end(last))
        }
        RaftMessage::PreVoted { .. } => "I would".into(),
        RaftMessage::Vote { term, last } => format!("vote for me in term {term}; {}", end(last)),
        RaftMessage::Voted { .. } => "you have my vote".into(),
        RaftMessage::Append(append) => entries(append),
        RaftMessage::Appended(answer) => match answer.result {
            AppendResult::Has { stored, applied } => {
                format!("I have stored {stored} and applied {applied}")
            }
            AppendResult::Lacks { after } => format!("I lack what follows {after}"),
        },
        other => format!("{other:?}"),
    }
}

fn entries<D>(append: &Append<D>) -> String {
    let mut parts: Vec<String> = ((append.previous.index + 1..).zip(&append.entries))
        .map(|(index, entry)| format!("entry {index} of term {}", entry.term))
        .collect();
    parts.push(format!("{} is committed", append.commit));
    let with_you = |(_, stored)| format!("I have stored {stored}, and we two are a majority");
    parts.extend(append.with_you.map(with_you));
    parts.join("; ")
}

#[test]
fn the_manual_shows_what_nodes_say() {
    transcript::check("```raft", Table::new, Table::run);
}
