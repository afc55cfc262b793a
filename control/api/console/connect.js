// Connection strings, for a role and a database of the user's choice.

import { call } from "./api.js";
import { ask, copyable, empty, field, fill, h, select, toast } from "./widgets.js";

const quoted = text => `'${text.replaceAll("'", "'\\''")}'`;
const FORMATS = {
  URL: url => url.href,
  psql: url => `psql ${quoted(url.href)}`,
  JDBC: url => `jdbc:postgresql://${url.host}${url.pathname}?user=${url.username}${url.search.replace("?", "&")}`,
  ".env": url => `DATABASE_URL=${quoted(url.href)}`,
};

/** The fields that choose a connection string of a branch, and the string. */
export async function connectionPanel(branch) {
  const paths = [`branches/${encodeURIComponent(branch)}`, "endpoints", "instances"];
  const [found, endpoints, { instances }] = await Promise.all(paths.map(path => call(path)));
  if (!found.connectionString) return empty("The client address is not configured. Start alluvium control with --write-address.");
  const hasReplica = instances.some(one => one.branch === branch && one.nodes.some(node => ["REPLICA", "STANDBY"].includes(node.state)));
  const addresses = [[found.connectionString, "Primary"]];
  if (branch === "main" && hasReplica && endpoints.readConnectionString) addresses.push([endpoints.readConnectionString, "Replicas"]);
  const result = h("div");
  const update = () => {
    const url = new URL(address.value);
    // The role is the end of the user name. The part before it selects the branch, and must stay.
    url.username = url.username.replace(/postgres$/, () => encodeURIComponent(role.value));
    url.pathname = encodeURIComponent(database.value);
    fill(result, copyable(FORMATS[format.value](url)));
  };
  const [role, database] = ["role", "database"].map(name => h("input", { name, value: "postgres", spellcheck: false, oninput: update }));
  const address = select("Endpoint", addresses, found.connectionString, update);
  const format = select("Format", Object.keys(FORMATS), "URL", update);
  update();
  return h("div.connection", h("div.fields", field("Role", role), field("Database", database), field("Endpoint", address), field("Format", format)), result);
}

export async function showConnection(branch) {
  try {
    ask({ title: `Connect to ${branch}`, fields: [await connectionPanel(branch)] });
  } catch (error) {
    toast(error.message);
  }
}
