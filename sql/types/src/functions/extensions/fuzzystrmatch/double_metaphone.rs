//! Double Metaphone (Lawrence Philips, "The Double Metaphone Search Algorithm", 2000): a primary and an alternate code for a name.
//!
//! Each letter has a list of rules, of which the first that applies counts. Comments name a word that a rule is for.

use super::word::Word;

/// The length of both codes, in characters.
const CODE_LENGTH: usize = 4;
const VOWELS: &str = "AEIOUY";
/// The beginnings of Dutch and German names.
const GERMANIC: &str = "VAN |VON |SCH";

/// The primary sound, the alternate one, and the number of letters that make them.
type Sounds = (&'static str, &'static str, usize);

const fn both(sound: &'static str, letters: usize) -> Sounds {
    (sound, sound, letters)
}

/// Returns the primary and the alternate Double Metaphone code of a text.
pub(super) fn double_metaphone(text: &str) -> [String; 2] {
    let upper = text.to_ascii_uppercase();
    let is_slavic = upper.contains(['W', 'K']) || upper.contains("CZ");
    let mut word = Word::new(text);
    let mut codes = [String::new(), String::new()];
    word.at = usize::from(word.begins("GN|KN|PN|WR|PS"));
    while word.at < text.len() && codes.iter().any(|code| code.len() < CODE_LENGTH) {
        let (primary, alternate, letters) = sounds(&word, is_slavic);
        codes[0].push_str(primary);
        codes[1].push_str(alternate);
        word.at += letters;
    }
    codes.iter_mut().for_each(|code| code.truncate(CODE_LENGTH));
    codes
}

/// Returns 2 if the next letter is one of `letters`, and 1 otherwise.
fn with(word: &Word, letters: &str) -> usize {
    1 + usize::from(word.is(1, letters))
}

fn sounds(word: &Word, is_slavic: bool) -> Sounds {
    match word.get(0) {
        _ if word.at == 0 && word.is(0, VOWELS) => both("A", 1),
        b'B' => both("P", with(word, "B")),
        b'C' if word.get(1) == b'H' => ch(word),
        b'C' => c(word),
        b'D' if word.has(1, "GI|GE|GY") => both("J", 3),
        b'D' if word.get(1) == b'G' => both("TK", 2),
        b'D' => both("T", with(word, "TD")),
        b'F' => both("F", with(word, "F")),
        b'G' if word.get(1) == b'H' => gh(word),
        b'G' => g(word, is_slavic),
        b'H' if (word.at == 0 || word.is(-1, VOWELS)) && word.is(1, VOWELS) => both("H", 2),
        b'J' => j(word, is_slavic),
        b'K' => both("K", with(word, "K")),
        // cabrillo, gallegos
        b'L' if word.left() == 2 && word.has(-1, "ILLO|ILLA|ALLE")
            || word.ends("AS|OS|A|O") && word.has(-1, "ALLE") =>
        {
            ("L", "", 2)
        }
        b'L' => both("L", with(word, "L")),
        // dumb, thumber
        b'M' if word.has(-1, "UMB") && (word.left() == 1 || word.has(2, "ER")) => both("M", 2),
        b'M' => both("M", with(word, "M")),
        b'N' => both("N", with(word, "N")),
        b'P' if word.get(1) == b'H' => both("F", 2),
        b'P' => both("P", with(word, "PB")),
        b'Q' => both("K", with(word, "Q")),
        // rogier, but not hochmeier
        b'R' if word.left() == 0 && !is_slavic && word.has(-2, "IE") && !word.has(-4, "ME|MA") => ("", "R", 1),
        b'R' => both("R", with(word, "R")),
        b'S' => s(word, is_slavic),
        b'T' if word.has(1, "ION|IA|CH") => both("X", 3),
        b'T' if word.has(1, "H|TH") && (word.has(2, "OM|AM") || word.begins(GERMANIC)) => both("T", 2),
        b'T' if word.has(1, "H|TH") => ("0", "T", 2),
        b'T' => both("T", with(word, "TD")),
        b'V' => both("F", with(word, "V")),
        b'W' => w(word),
        b'X' if word.at == 0 => both("S", 1),
        // breaux
        b'X' if word.left() == 0 && word.has(-2, "AU|OU") => both("", 1),
        b'X' => both("KS", with(word, "CX")),
        b'Z' if word.get(1) == b'H' => both("J", 2),
        b'Z' if word.has(1, "ZO|ZI|ZA") || is_slavic && word.at > 0 && word.get(-1) != b'T' => {
            ("S", "TS", with(word, "Z"))
        }
        b'Z' => both("S", with(word, "Z")),
        _ => both("", 1),
    }
}

fn ch(word: &Word) -> Sounds {
    let is_german = word.at > 1
        && !word.is(-2, VOWELS)
        && word.get(-1) == b'A'
        && (!word.is(2, "IE") || word.has(-2, "BACHER|MACHER"));
    let is_greek = word.at == 0 && word.has(1, "HARAC|HARIS|HOR|HYM|HEM") && !word.has(0, "CHORE");
    let is_hard = word.begins(GERMANIC)
        || word.has(-2, "ORCHES|ARCHIT|ORCHID")
        || word.is(2, "TS")
        || (word.at == 0 || word.is(-1, "AOUE")) && word.has(2, "L|R|N|M|B|H|F|V|W| ");
    match () {
        () if is_german || word.has(2, "IA") => both("K", 2),
        // michael
        () if word.at > 0 && word.has(2, "AE") => ("K", "X", 2),
        () if is_greek || is_hard => both("K", 2),
        () if word.at == 0 => both("X", 2),
        () if word.begins("MC") => both("K", 2),
        () => ("X", "K", 2),
    }
}

fn c(word: &Word) -> Sounds {
    let is_double = word.get(1) == b'C' && !(word.at == 1 && word.begins("M"));
    match () {
        () if word.at == 0 && word.has(0, "CAESAR") => both("S", 2),
        () if word.get(1) == b'Z' && !word.has(-2, "WICZ") => ("S", "X", 2),
        // focaccia
        () if word.has(1, "CIA") => both("X", 3),
        // accident and succeed, but bellocchio
        () if is_double && word.is(2, "IEH") && !word.has(2, "HU") => {
            both(if word.at == 1 && word.begins("A") || word.has(-1, "UCCEE|UCCES") { "KS" } else { "X" }, 3)
        }
        () if is_double || word.is(1, "KGQ") => both("K", 2),
        () if word.has(1, "IO|IE|IA") => ("S", "X", 2),
        () if word.is(1, "IEY") => both("S", 2),
        // mac gregor
        () if word.has(1, " C| Q| G") => both("K", 3),
        () => both("K", 1 + usize::from(word.get(1) == b'C' && !word.is(2, "EI"))),
    }
}

fn gh(word: &Word) -> Sounds {
    let sound = match () {
        () if word.at == 0 && word.get(2) == b'I' => "J",
        () if !word.is(-1, VOWELS) => "K",
        // hugh, bough, broughton
        () if word.is(-2, "BHD") || word.is(-3, "BHD") || word.is(-4, "BH") => "",
        // laugh
        () if word.get(-1) == b'U' && word.is(-3, "CGLRT") => "F",
        () if word.get(-1) == b'I' => "",
        () => "K",
    };
    both(sound, 2)
}

fn g(word: &Word, is_slavic: bool) -> Sounds {
    let is_soft_stem = word.begins("DANGER|RANGER|MANGER") || word.is(-1, "EI") || word.has(-1, "RGY|OGY");
    match () {
        () if word.get(1) == b'N' && !is_slavic && word.at == 1 && word.is(-1, VOWELS) => ("KN", "N", 2),
        // not cagney
        () if word.get(1) == b'N' && !is_slavic && !word.has(2, "EY") => ("N", "KN", 2),
        () if word.get(1) == b'N' => both("KN", 2),
        // tagliaro
        () if word.has(1, "LI") && !is_slavic => ("KL", "L", 2),
        () if word.at == 0 && word.has(1, "Y|ES|EP|EB|EL|EY|IB|IL|IN|IE|EI|ER") => ("K", "J", 2),
        () if word.has(1, "ER|Y") && !is_soft_stem => ("K", "J", 2),
        () if !word.is(1, "EIY") && !word.has(-1, "AGGI|OGGI") => both("K", with(word, "G")),
        () if word.begins(GERMANIC) || word.has(1, "ET") => both("K", 2),
        () if word.has(1, "IER ") => both("J", 2),
        () => ("J", "K", 2),
    }
}

fn j(word: &Word, is_slavic: bool) -> Sounds {
    let letters = with(word, "J");
    match () {
        () if word.begins("SAN ") || word.at == 0 && word.has(0, "JOSE ") => both("H", 1),
        () if word.has(0, "JOSE") => ("J", "H", 1),
        // jankelowicz, yankelovich
        () if word.at == 0 => ("J", "A", letters),
        // bajador
        () if word.is(-1, VOWELS) && !is_slavic && word.is(1, "AO") => ("J", "H", letters),
        () if word.left() == 0 => ("J", "", letters),
        () if word.is(1, "LTKSNMBZ") || word.is(-1, "SKL") => both("", letters),
        () => both("J", letters),
    }
}

fn s(word: &Word, is_slavic: bool) -> Sounds {
    match () {
        // island
        () if word.has(-1, "ISL|YSL") => both("", 1),
        () if word.at == 0 && word.has(0, "SUGAR") => ("X", "S", 1),
        () if word.has(1, "HEIM|HOEK|HOLM|HOLZ") => both("S", 2),
        () if word.get(1) == b'H' => both("X", 2),
        () if word.has(1, "IO|IA") => ("S", if is_slavic { "S" } else { "X" }, 3),
        // smith, schmidt
        () if word.at == 0 && word.is(1, "MNLW") || word.get(1) == b'Z' => ("S", "X", with(word, "Z")),
        // schermerhorn, school
        () if word.has(1, "CHER|CHEN") => ("X", "SK", 3),
        () if word.has(1, "CHOO|CHUY|CHED|CHEM") => both("SK", 3),
        () if word.has(1, "CH") && word.at == 0 && !word.is(3, VOWELS) && word.get(3) != b'W' => ("X", "S", 3),
        () if word.has(1, "CH") => both("X", 3),
        () if word.get(1) == b'C' => both(if word.is(2, "IEY") { "S" } else { "SK" }, 3),
        // artois
        () if word.left() == 0 && word.has(-2, "AI|OI") => ("", "S", 1),
        () => both("S", with(word, "S")),
    }
}

fn w(word: &Word) -> Sounds {
    let is_vowel_first = word.at == 0 && word.is(1, VOWELS);
    match () {
        () if word.get(1) == b'R' => both("R", 2),
        () if is_vowel_first && word.has(0, "WICZ|WITZ") => ("ATS", "FFX", 4),
        // wasserman, vasserman
        () if is_vowel_first => ("A", "F", 1),
        () if word.at == 0 && word.get(1) == b'H' => both("A", 1),
        // arnow, arnoff
        () if word.left() == 0 && word.is(-1, VOWELS)
            || word.has(-1, "EWSKI|EWSKY|OWSKI|OWSKY")
            || word.begins("SCH") =>
        {
            ("", "F", 1)
        }
        () if word.has(0, "WICZ|WITZ") => ("TS", "FX", 4),
        () => both("", 1),
    }
}
