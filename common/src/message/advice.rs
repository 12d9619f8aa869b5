//! Tells advice from a statement: advice is an imperative, which can follow its condition or purpose.
//!
//! Only the layout of an error depends on this. A clause that begins with another word stays on the
//! line of the clause before it.

/// Verbs with which advice begins.
const VERBS: &str = "accept add allow ask begin build call change check choose close compare \
    complete connect consume convert copy correct create cut declare decrypt delete densify \
    discard divide do download drop enable end export free give grant ignore inspect install join \
    keep leave lengthen let limit list load log look lower make mount move name open pass pipe \
    press publish pull push put raise read reduce remove rename renew repair repeat replace \
    resend restart restore retry return roll run save say see select send set shorten sign \
    simplify split start stop sweep synchronize take tell transform try turn unpack unset update \
    upgrade use verify wait write";

/// Words with which the condition, the purpose or the command of advice begins.
const OPENINGS: &str = "after for if to unless where with `geoclaim";

/// Words with which a clause continues the advice before it, or else begins some.
const SEQUELS: &str = "also or otherwise then";

fn begins_with_one_of(words: &str, clause: &str) -> bool {
    let first = clause.split([' ', ',']).next().unwrap_or_default();
    words.split(' ').any(|word| word == first)
}

/// Returns whether a clause says what to do.
pub(super) fn is_advice(clause: &str) -> bool {
    let concludes = |joint: &str| {
        let mut conclusions = clause.split(joint).skip(1);
        conclusions.any(|it| begins_with_one_of(VERBS, it))
    };
    [VERBS, OPENINGS, SEQUELS]
        .iter()
        .any(|words| begins_with_one_of(words, clause))
        || [", so ", ", or "].into_iter().any(concludes)
}

/// Returns whether a clause cannot be understood without the advice before it.
pub(super) fn is_sequel(clause: &str) -> bool {
    begins_with_one_of(SEQUELS, clause)
}
