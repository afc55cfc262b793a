// The admin API. The token is sent in a header and never in a cookie, so no other site can make the browser use it.

/** The cluster's resource, and the branch that the pages show. */
export const context = { cluster: null, branch: "main" };

export const token = {
  get: () => sessionStorage.getItem("token"),
  set: text => (text ? sessionStorage.setItem("token", text) : sessionStorage.removeItem("token")),
};

/** Makes a request. A path without a leading slash lies below the cluster. Errors have the HTTP `status`. */
export async function call(path, { method = "GET", body, signal } = {}) {
  const url = path.startsWith("/") ? path : `/v1/${context.cluster.name}/${path}`;
  const headers = token.get() ? { Authorization: `Bearer ${token.get()}` } : {};
  const answer = await fetch(url, { method, headers, signal, body: body && JSON.stringify(body) });
  const found = await answer.json().catch(() => null);
  if (!answer.ok) throw Object.assign(new Error(found?.error?.message ?? answer.statusText), { status: answer.status });
  return found;
}

export const post = (path, body) => call(path, { method: "POST", body });
export const remove = path => call(path, { method: "DELETE" });

/** The path of a resource of the present branch. */
export function ofBranch(resource, parameters) {
  const query = parameters ? `?${new URLSearchParams(parameters)}` : "";
  return `branches/${encodeURIComponent(context.branch)}/${resource}${query}`;
}

/** The link to a page of the console. */
export function link(page, parameters = {}) {
  return `#${page}?${new URLSearchParams({ branch: context.branch, ...parameters })}`;
}
