//! The Daitch-Mokotoff Soundex system (1985). Some letters have two pronunciations, so a name can have several codes.
//!
//! Applications store the codes, so they must equal those of PostgreSQL, which departs from the system in rare clusters
//! of consonants. It does not distinguish pronunciations that have led to the same digits, and it can omit a digit.

use std::collections::BTreeMap;

use alluvium_base::error::Result;
use alluvium_base::supervision::poll;

/// The number of digits in a code.
const LENGTH: usize = 6;

/// The digits of a pronunciation at the start of a name, before a vowel, and elsewhere.
type Sound = [&'static str; 3];

/// The system's coding chart: spellings, and their pronunciations.
const CHART: &[(&str, &[Sound])] = &[
    ("A E I O U", &[["0", "", ""]]),
    ("AI AJ AY EI EJ EY OI OJ OY UI UJ UY UE", &[["0", "1", ""]]),
    ("AU", &[["0", "7", ""]]),
    ("EU", &[["1", "1", ""]]),
    ("IA IE IO IU Y", &[["1", "", ""]]),
    ("Ą Ę", &[["", "", "6"], [""; 3]]),
    ("J", &[["1", "", ""], ["4"; 3]]),
    ("D DT T TH", &[["3"; 3]]),
    ("Ţ Ț", &[["3"; 3], ["4"; 3]]),
    ("CS CSZ CZ CZS DRS DRZ DS DSH DSZ DZ DZH DZS S SCH SH SZ Z ZH ZS ZSCH ZSH", &[["4"; 3]]),
    ("TC TCH TRS TRZ TS TSCH TSH TSZ TTCH TTS TTSCH TTSZ TTZ TZ TZS", &[["4"; 3]]),
    ("SC SCHTCH SCHTSCH SCHTSH SHCH SHTCH SHTSH STCH STRS STRZ STSCH STSH", &[["2", "4", "4"]]),
    ("SZCS SZCZ ZDZ ZDZH ZHDZH", &[["2", "4", "4"]]),
    ("SCHD SCHT SD SHD SHT ST SZD SZT ZD ZHD", &[["2", "43", "43"]]),
    ("G K KH Q", &[["5"; 3]]),
    ("H", &[["5", "5", ""]]),
    ("C CH", &[["5"; 3], ["4"; 3]]),
    ("CK", &[["5"; 3], ["45"; 3]]),
    ("CHS KS X", &[["5", "54", "54"]]),
    ("M N", &[["6"; 3]]),
    ("MN NM", &[["66"; 3]]),
    ("B F FB P PF PH V W", &[["7"; 3]]),
    ("L", &[["8"; 3]]),
    ("R", &[["9"; 3]]),
    ("RS RZ", &[["94"; 3], ["4"; 3]]),
];

/// The combined properties of all pronunciations that have led to one prefix of a code.
#[derive(Clone, Copy, Default)]
struct Endings {
    /// Whether one ends with the last digit of the prefix. An adjacent sound does not repeat that digit.
    coded: bool,
    /// Whether one ends with a sound that has no digit.
    uncoded: bool,
    before_vowel: bool,
    before_consonant: bool,
}

impl Endings {
    /// Whether the sound can follow. This matters for J, which is either a vowel or a consonant.
    fn admit(self, sound: &Sound) -> bool {
        self.before_vowel == self.before_consonant || self.before_vowel == is_vowel(sound)
    }
}

/// The position of a sound in a name, as an index into [`Sound`].
#[derive(Clone, Copy, PartialEq)]
enum Position {
    Start,
    BeforeVowel,
    Elsewhere,
}

/// The state of the coding of one name. Its size is bounded, because prefixes have fewer than [`LENGTH`] digits.
#[derive(Default)]
struct Coder {
    complete: Vec<String>,
    /// The prefixes that the next spelling continues.
    open: Vec<String>,
    /// The endings from earlier spellings, including those between the two digits of a sound.
    earlier: BTreeMap<String, Endings>,
    /// The endings from the current spelling.
    current: BTreeMap<String, Endings>,
}

/// Returns the letter of the chart that a character counts as.
fn letter(character: char) -> Option<char> {
    Some(match character.to_uppercase().next()? {
        upper @ ('Ą' | 'Ę' | 'Ţ' | 'Ț') => upper,
        _ if character > 'ÿ' => return None,
        upper @ 'A'..='Z' => upper,
        'À'..='Å' => 'A',
        'Ç' => 'C',
        'Æ' | 'È'..='Ë' => 'E',
        'Ì'..='Ï' => 'I',
        'Ð' | 'Þ' => 'D',
        'Ñ' => 'N',
        'Ò'..='Ö' | 'Ø' => 'O',
        'Ù'..='Ü' => 'U',
        'Ý' | 'Ÿ' => 'Y',
        _ => return None,
    })
}

/// Consumes the longest spelling that the letters begin with, and returns its pronunciations.
fn take_sounds(letters: &mut &str) -> Option<&'static [Sound]> {
    let all = CHART.iter().flat_map(|(spellings, sounds)| spellings.split(' ').map(|spelling| (spelling, *sounds)));
    let (spelling, sounds) =
        all.filter(|(spelling, _)| letters.starts_with(spelling)).max_by_key(|(spelling, _)| spelling.len())?;
    *letters = &letters[spelling.len()..];
    Some(sounds)
}

fn is_vowel(sound: &Sound) -> bool {
    matches!(sound[0], "0" | "1")
}

impl Coder {
    /// Continues each open prefix with each pronunciation of a spelling.
    fn add_spelling(&mut self, sounds: &[Sound], positions: &[Position]) {
        let prefixes = std::mem::take(&mut self.open);
        for prefix in &prefixes {
            for sound in sounds {
                for position in positions {
                    self.add_sound(prefix, sound, *position);
                }
            }
        }
        self.earlier.retain(|prefix, _| !prefixes.contains(prefix));
        self.earlier.append(&mut self.current);
    }

    fn add_sound(&mut self, prefix: &str, sound: &Sound, position: Position) {
        let endings = self.endings(prefix);
        if !endings.admit(sound) {
            return;
        }
        let digits = sound[position as usize];
        let Some((first, second)) = digits.split_at_checked(1) else {
            return self.keep(prefix.to_owned(), position, false);
        };
        let repeats = endings.coded && prefix.ends_with(first);
        let longer = prefix.to_owned() + first;
        let also_separate = repeats && endings.uncoded;
        if also_separate && longer.len() == LENGTH {
            add_once(&mut self.complete, longer.clone());
        }
        let middle = if repeats { prefix } else { &longer };
        if second.is_empty() || middle.len() == LENGTH {
            self.keep(middle.to_owned(), position, true);
        } else {
            self.record(middle, position, true);
            if self.endings(middle).admit(sound) {
                self.keep(middle.to_owned() + second, position, true);
            }
        }
        if also_separate {
            // PostgreSQL omits the second digit from this alternative.
            self.keep(longer, position, true);
        }
    }

    fn endings(&self, prefix: &str) -> Endings {
        self.earlier.get(prefix).copied().unwrap_or_default()
    }

    fn record(&mut self, prefix: &str, position: Position, coded: bool) {
        let endings = self.current.entry(prefix.to_owned()).or_default();
        endings.coded |= coded;
        endings.uncoded |= !coded;
        endings.before_vowel |= position == Position::BeforeVowel;
        endings.before_consonant |= position == Position::Elsewhere;
    }

    /// Keeps digits as a complete code or as an open prefix.
    fn keep(&mut self, digits: String, position: Position, coded: bool) {
        if digits.len() == LENGTH {
            add_once(&mut self.complete, digits);
        } else {
            self.record(&digits, position, coded);
            add_once(&mut self.open, digits);
        }
    }
}

/// Returns the codes of a name. A name without letters has none.
pub(super) fn codes(name: &str) -> Result<Vec<String>> {
    let letters: String = name.chars().filter_map(letter).collect();
    let mut rest = letters.as_str();
    let Some(first) = take_sounds(&mut rest) else { return Ok(Vec::new()) };
    let mut coder = Coder { open: vec![String::new()], ..Coder::default() };
    coder.add_spelling(first, &[Position::Start]);
    let mut next = take_sounds(&mut rest);
    while let Some(sounds) = next.filter(|_| !coder.open.is_empty()) {
        poll()?;
        next = take_sounds(&mut rest);
        let before = |following| if is_vowel(following) { Position::BeforeVowel } else { Position::Elsewhere };
        let positions: Vec<Position> = next.unwrap_or(&[[""; 3]]).iter().map(before).collect();
        coder.add_spelling(sounds, &positions);
    }
    coder.complete.extend(coder.open.iter().map(|prefix| format!("{prefix:0<LENGTH$}")));
    Ok(coder.complete)
}

fn add_once(list: &mut Vec<String>, new: String) {
    if !list.contains(&new) {
        list.push(new);
    }
}
