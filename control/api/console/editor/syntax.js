// The tokens of SQL, as far as colours and completion need them.

export const KEYWORDS = new Set(`add all alter analyze and as asc begin between by cascade case cast check column commit conflict constraint create cross
  database default delete desc distinct do drop else end except exists explain extension false fetch filter for foreign from full function grant group
  having if ilike in index inner insert intersect interval into is join key lateral left like limit materialized merge natural not nothing null nulls
  offset on or order outer over partition policy primary recursive references rename replace returning revoke right role rollback schema select
  sequence set show table then to trigger true truncate union unique update using values view when where window with`.split(/\s+/));

const PATTERNS = {
  comment: /--.*|\/\*[^]*?(?:\*\/|$)/,
  string: /[eE]'(?:[^'\\]|\\[^]?|'')*'?|'(?:[^']|'')*'?/,
  quoted: /"(?:[^"]|"")*"?/,
  literal: /\d[\d.]*/,
  word: /[\w\u0080-\uffff][\w$\u0080-\uffff]*/,
  space: /\s+/,
  sign: /[^]/,
};
const KINDS = Object.keys(PATTERNS);
const TOKEN = new RegExp(Object.values(PATTERNS).map(pattern => `(${pattern.source})`).join("|"), "g");
/** A longer text gets neither colours nor completion. */
export const MAX_LENGTH = 50000;

/** Each token has a `kind`, its `text`, its `start` and `end`, and for a word or a quoted name the `name` that it stands for. */
export function tokens(sql) {
  return [...sql.matchAll(TOKEN)].map(match => {
    const [text, kind] = [match[0], KINDS[match.slice(1).findIndex(Boolean)]];
    const name = kind === "word" ? text.replace(/[A-Z]+/g, letters => letters.toLowerCase())
      : kind === "quoted" ? text.slice(1).replace(/""|"/g, quotes => quotes.slice(1)) : undefined;
    return { kind, text, name, start: match.index, end: match.index + text.length };
  });
}

export const isKeyword = token => token?.kind === "word" && KEYWORDS.has(token.name);
