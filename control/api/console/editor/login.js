// The database role that the console acts as. Its password is kept only in this page's memory.

import { post } from "../api.js";
import { field, h } from "../widgets.js";

export const login = { user: "postgres", password: "", database: "postgres" };

/** The login as a request takes it. */
export const credentials = (database = login.database) => ({ user: login.user, password: login.password || undefined, database });

/** The fields of the login. With `onEnter`, that key calls it and submits no form. */
export function loginFields({ onEnter, hasDatabase = true } = {}) {
  const onkeydown = event => {
    if (!onEnter || event.key !== "Enter") return;
    event.preventDefault();
    onEnter();
  };
  const input = (name, properties) =>
    h("input", { name, value: login[name], spellcheck: false, onkeydown, oninput: event => (login[name] = event.target.value), ...properties });
  const password = input("password", { type: "password", autocomplete: "off" });
  return h("div.fields", field("Role", input("user")), field("Password", password), hasDatabase && field("Database", input("database")));
}

/** Returns an answer that has no database error, and throws that otherwise. */
export function succeeded(answer) {
  const { failure } = answer;
  if (failure) throw new Error([`${failure.sqlstate}: ${failure.message}`, ...failure.details].join("\n"));
  return answer;
}

/** The rows of each statement. `path` is that of a branch's resource `sql`. */
export async function query(path, sql, database) {
  return succeeded(await post(path, { ...credentials(database), sql })).results.map(result => result.rows);
}

/** The start of a query of the catalog. Functions and operators of other roles cannot capture its names. */
export const CATALOG_ONLY = "SET search_path = pg_catalog, pg_temp;";
