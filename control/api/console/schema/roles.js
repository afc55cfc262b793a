// Roles and databases. A change is made as a database role, with that role's rights.

import { call, context, link, ofBranch, post } from "../api.js";
import { credentials, login, loginFields, succeeded } from "../editor/login.js";
import { count } from "../format.js";
import { action, ask, badge, card, field, h, refill, select, table } from "../widgets.js";

/** Rows of each list. The filter finds the others. */
const MAX_SHOWN = 200;
const ATTRIBUTES = { LOGIN: "Log in", CREATEDB: "Create databases", CREATEROLE: "Create roles", REPLICATION: "Replication", BYPASSRLS: "Bypass row security", SUPERUSER: "Superuser" };

const nameInput = () => h("input", { name: "name", required: true, autocomplete: "off", spellcheck: false });
const passwordInput = required => h("input", { name: "newPassword", type: "password", required, autocomplete: "new-password" });

/** A dialog whose confirmation posts `body()` to a resource of the branch. */
function change(resource, body, done, { fields = [], ...dialog }) {
  const run = async () => {
    succeeded(await post(ofBranch(resource), { login: credentials(), ...body() }));
    return done();
  };
  ask({ ...dialog, fields: [fields, h("fieldset", h("legend", "Run as"), loginFields())], run });
}

function createRole() {
  const [name, password] = [nameInput(), passwordInput(false)];
  const boxes = Object.keys(ATTRIBUTES).map(value => h("input", { type: "checkbox", value, checked: value === "LOGIN" }));
  const body = () => ({ name: name.value, password: password.value || undefined, attributes: boxes.filter(box => box.checked).map(box => box.value) });
  const fields = [field("Name", name, "Case matters. No quotes are needed."), field("Its password", password), h("div.checks", boxes.map(box => h("label", box, ATTRIBUTES[box.value])))];
  change("roles:create", body, () => "Role created", { title: `New role on ${context.branch}`, fields, confirm: "Create role" });
}

function setPassword({ name }) {
  const password = passwordInput(true);
  const done = () => {
    if (name === login.user) login.password = password.value;
    return "Password set";
  };
  const dialog = { title: `Set the password of ${name}`, text: `Its sessions go on. Only the branch ${context.branch} is changed.`, confirm: "Set password" };
  change("roles:setPassword", () => ({ name, password: password.value }), done, { ...dialog, fields: [field("New password", password)] });
}

function createDatabase(roles) {
  const [name, owner] = [nameInput(), select("Owner", [["", "The role that creates it"], ...roles.map(role => role.name)], "")];
  const dialog = { title: `New database on ${context.branch}`, fields: [field("Name", name), field("Owner", owner)], confirm: "Create database" };
  change("databases:create", () => ({ name: name.value, owner: owner.value || undefined }), () => "Database created", dialog);
}

function drop(kind, name, text) {
  const dialog = { title: `Drop ${kind} ${name}?`, text, confirm: `Drop ${kind}`, danger: true, typeToConfirm: kind === "database" && name };
  return action("Drop", () => change(`${kind}s:drop`, () => ({ name }), () => "Dropped", dialog));
}

/** A superuser has all other rights, except that to log in. */
const attributes = ({ attributes: all }) => (all.includes("SUPERUSER") ? all.filter(name => name === "LOGIN" || name === "SUPERUSER") : all);

const ROLES = [
  ["Role", role => h("b.name", role.name)],
  ["Attributes", role => h("div.badges", attributes(role).map(name => badge(name === "SUPERUSER" ? "warn" : "plain", ATTRIBUTES[name].toLowerCase())))],
  ["Password", role => (role.hasPassword ? "set" : h("span.remark", "none"))],
  ["Member of", role => h("span.name", role.memberOf.join(", "))],
  [">", role => h("div.actions", action("Set password", () => setPassword(role)), drop("role", role.name, "A role that owns objects or has privileges cannot be dropped."))],
];
const DATABASES = [
  ["Database", ({ name, allowsConnections, isTemplate }) => h("div.badges",
    allowsConnections ? h("a.name", { href: link("tables", { database: name }) }, h("b", name)) : h("b.name", name), isTemplate && badge("plain", "template"))],
  ["Owner", database => h("span.name", database.owner)],
  ["Collation", database => database.collation],
  [">", ({ name, isTemplate }) => !isTemplate && drop("database", name, "All its tables are deleted. It must have no sessions.")],
];

export function roles() {
  let found = { roles: [], databases: [], roleCount: 0 };
  const [roleList, databaseList] = [h("div"), h("div")];
  const listed = (columns, all) => {
    const matching = all.filter(one => one.name.toLowerCase().includes(search.value.toLowerCase()));
    const more = matching.length > MAX_SHOWN && h("p.more", `First ${MAX_SHOWN} of ${count(matching.length)}. The filter finds the others.`);
    return [table(columns, matching.slice(0, MAX_SHOWN), "None."), more];
  };
  const show = () => {
    const unlisted = found.roleCount - found.roles.length;
    refill(roleList, listed(ROLES, found.roles), unlisted > 0 && h("p.more", `${count(unlisted)} more are only in pg_roles.`));
    refill(databaseList, listed(DATABASES, found.databases));
  };
  const search = h("input", { type: "search", placeholder: "Filter", ariaLabel: "Filter", oninput: show });
  const refresh = async () => {
    found = await call(ofBranch("roles"));
    show();
  };
  const content = [card("Roles", action("New role", createRole), roleList), card("Databases", action("New database", () => createDatabase(found.roles)), databaseList)];
  return { actions: search, content, seconds: 30, refresh };
}
