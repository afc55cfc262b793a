//! The Daitch-Mokotoff Soundex system (1985). Some letters have two pronunciations, so a name can have several codes.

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

/// The start of a code, for one way to pronounce the letters so far.
#[derive(Clone, Default, PartialEq)]
struct Reading {
    digits: String,
    /// The last digit of the previous sound, if that sound has one. Adjacent sounds do not repeat a digit.
    last: Option<char>,
    /// Whether the reading takes the next sound for a vowel. It is `None` at the start of the name.
    before_vowel: Option<bool>,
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

impl Reading {
    fn followed_by(&self, sound: &Sound, before_vowel: bool) -> Self {
        let new = match self.before_vowel {
            None => sound[0],
            Some(_) if before_vowel => sound[1],
            Some(_) => sound[2],
        };
        let mut digits = self.digits.clone() + self.last.and_then(|last| new.strip_prefix(last)).unwrap_or(new);
        digits.truncate(LENGTH);
        Self { digits, last: new.chars().last(), before_vowel: Some(before_vowel) }
    }
}

/// Returns the codes of a name. A name without letters has none.
pub(super) fn codes(name: &str) -> Result<Vec<String>> {
    let letters: String = name.chars().filter_map(letter).collect();
    let mut rest = letters.as_str();
    let mut codes = Vec::new();
    let mut open = vec![Reading::default()];
    let mut next = take_sounds(&mut rest);
    while let Some(sounds) = next.filter(|_| !open.is_empty()) {
        poll()?;
        next = take_sounds(&mut rest);
        for reading in std::mem::take(&mut open) {
            for sound in sounds.iter().filter(|sound| reading.before_vowel != Some(!is_vowel(sound))) {
                for following in next.unwrap_or(&[[""; 3]]) {
                    let longer = reading.followed_by(sound, is_vowel(following));
                    if longer.digits.len() == LENGTH {
                        add_once(&mut codes, longer.digits);
                    } else {
                        add_once(&mut open, longer);
                    }
                }
            }
        }
    }
    for reading in open.iter().filter(|_| !letters.is_empty()) {
        add_once(&mut codes, format!("{:0<LENGTH$}", reading.digits));
    }
    Ok(codes)
}

fn add_once<T: PartialEq>(list: &mut Vec<T>, new: T) {
    if !list.contains(&new) {
        list.push(new);
    }
}
