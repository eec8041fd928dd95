// The buttons and dialogs that change the balancer's settings. balancer/admin/console_controls.h
// describes the requests.

import { byId, html, note, render } from "./dom.js";

const CHANGE_TIMEOUT_MS = 20_000;

let currentDialog = null;

const fullName = ({ name, shard }) => shard.name ? `${name} of ${shard.name}` : name;

export function renderControls(model) {
  render(byId("controls"), model.console_controls
    ? [html("button", { "data-action": "policy" }, "Change policy"),
       html("button", { "data-action": "weights" }, "Set weights")]
    : note("Read-only. Start the balancer with --console-controls to make changes here."));
}

export function drainButton(backend) {
  const label = backend.drained ? "Undrain" : "Drain";
  return html("button", {
    "data-action": label.toLowerCase(), "data-backend": backend.key,
    "aria-label": `${label} ${fullName(backend)}`,
  }, label);
}

// Only the edited fields are sent, so that another operator's changes to the others survive.
function weightChanges(shard, fields) {
  const edited = fields.filter(({ backend, input }) =>
    backend.shard === shard && input.value !== input.defaultValue);
  return edited.length === 0 ? [] : Object.entries({
    pool: shard.pool,
    weights: edited.filter(({ input }) => input.value !== "")
      .map(({ backend, input }) => `${backend.name}=${input.valueAsNumber}`).join(),
    replaces: edited.flatMap(({ backend }) => [backend.name, backend.address]).join(),
  });
}

// Each function returns the title and the fields of a dialog, and a function that returns the
// parameters of the request. One request carries the whole change, so that it applies or fails as a
// whole.
const DIALOGS = {
  policy({ policies, policy, tab, allShards, shard, shards }) {
    const select = html("select", { required: "" }, policies.map(name => html("option", {}, name)));
    select.value = policy;
    const scope = allShards ? "all shards" : shard;
    const differences = shards.map(({ name, policy }) => `${name} has ${policy}`).join(", ");
    return {
      title: scope ? `Change the policy of ${scope}` : "Change the policy",
      fields: [
        ...policy ? [] : [html("p", {}, `The policies differ: ${differences}.`)],
        html("label", {}, "Policy for new calls", select),
      ],
      parameters: () => ({ pool: tab, policy: select.value }),
    };
  },

  weights({ backends, shards }) {
    const fields = backends.map(backend => {
      const weights = new Map(Object.entries(backend.shard.static_weights));
      const value = weights.get(backend.name) ?? weights.get(backend.address) ?? "";
      return { backend, input: html("input", { type: "number", min: 0, value }) };
    });
    return {
      title: "Set weights",
      fields: [
        html("p", {}, "Only the weighted and least_request policies use weights. An empty field " +
          "counts as 1. Clear all fields to remove the weights."),
        ...fields.map(({ backend, input }) => html("label", {}, fullName(backend), input)),
      ],
      parameters: () => shards.flatMap(shard => weightChanges(shard, fields)),
    };
  },

  drain(model, backend) {
    const isLast = !backend.shard.backends.some(other =>
      other.state === "ready" && other.address !== backend.address);
    return {
      title: `Drain ${fullName(backend)}`,
      fields: [isLast ? html("strong", {}, "No other backend is ready, so new calls will fail.")
                      : html("p", {}, "New calls will go to the other backends.")],
      parameters: () => ({ pool: backend.shard.pool, backend: backend.name }),
    };
  },

  undrain(model, backend) {
    return {
      title: `Undrain ${fullName(backend)}`,
      fields: [html("p", {}, "The backend will receive calls again while it is healthy.")],
      parameters: () => ({ pool: backend.shard.pool, backend: backend.name }),
    };
  },
};

// Returns an error message, or null on success.
async function sendChange(action, parameters) {
  if (byId("dialog-local").checked) parameters.append("local", "true");
  const headers = {
    "synod-user": encodeURIComponent(byId("dialog-user").value),
    "synod-password": encodeURIComponent(byId("dialog-password").value),
  };
  try {
    const response = await fetch(`control/${action}?${parameters}`,
      { method: "POST", headers, signal: AbortSignal.timeout(CHANGE_TIMEOUT_MS) });
    return response.ok ? null : await response.text() || `HTTP status ${response.status}`;
  } catch (error) {
    return `The balancer did not respond (${error.message}). The change may have been applied.`;
  }
}

async function apply(action, dialog) {
  byId("dialog-apply").disabled = true;
  const parameters = new URLSearchParams(dialog.parameters());
  const error = parameters.size > 0 ? await sendChange(action, parameters) : null;
  if (dialog !== currentDialog || !byId("dialog").open) {
    // The operator has closed this dialog, and may be using another one.
    if (error) render(byId("late-error"), `“${dialog.title}” failed: ${error}`);
    return;
  }
  byId("dialog-apply").disabled = false;
  if (error) render(byId("dialog-error"), error);
  else byId("dialog").close();
}

function openDialog(action, dialog, { requires_login }) {
  currentDialog = dialog;
  byId("user-field").hidden = byId("password-field").hidden = !requires_login;
  byId("dialog-local").checked = false;
  render(byId("dialog-title"), dialog.title);
  render(byId("dialog-error"));
  render(byId("late-error"));
  byId("dialog-fields").replaceChildren(...dialog.fields);
  byId("dialog-apply").disabled = false;
  byId("dialog-form").onsubmit = event => {
    event.preventDefault();
    apply(action, dialog);
  };
  byId("dialog").showModal();
}

export function installControls(getModel) {
  byId("dialog-cancel").addEventListener("click", () => byId("dialog").close());
  byId("dialog").addEventListener("close", () => { byId("dialog-password").value = ""; });
  byId("panels").addEventListener("click", event => {
    const { action, backend: key } = event.target.dataset;
    const backend = getModel().backends.find(candidate => candidate.key === key);
    if (action) openDialog(action, DIALOGS[action](getModel(), backend), getModel());
  });
}
