// The buttons and dialogs that change the balancer's settings. balancer/admin/console_controls.h
// describes the requests.

import { byId, html, note, render } from "./dom.js";

const CHANGE_TIMEOUT_MS = 10_000;

export function renderControls(state) {
  render(byId("controls"), state.console_controls
    ? [html("button", { "data-action": "policy" }, "Change policy"),
       html("button", { "data-action": "weights" }, "Set weights")]
    : note("Read-only. Start the balancer with --console-controls to make changes here."));
}

export function drainButton({ drained, name }) {
  const label = drained ? "Undrain" : "Drain";
  return html("button", {
    "data-action": label.toLowerCase(), "data-backend": name, "aria-label": `${label} ${name}`,
  }, label);
}

// Each function returns the title and the fields of a dialog, and a function that returns the
// request parameters.
const DIALOGS = {
  policy(state) {
    const select = html("select", {}, state.policies.map(name => html("option", {}, name)));
    select.value = state.policy;
    return {
      title: "Change the policy",
      fields: [html("label", {}, "Policy for new calls", select)],
      parameters: () => ({ policy: select.value }),
    };
  },

  weights(state) {
    const weights = new Map(Object.entries(state.static_weights));
    const inputs = state.backends.map(({ name, address }) => html("input", {
      type: "number", min: 0, "data-backend": name,
      value: weights.get(name) ?? weights.get(address) ?? "",
    }));
    return {
      title: "Set weights",
      fields: [
        html("p", {}, "Only the weighted and least_request policies use weights. An empty field " +
          "counts as 1. Clear all fields to remove the weights."),
        ...inputs.map(input => html("label", {}, input.dataset.backend, input)),
      ],
      parameters: () => ({
        weights: inputs.filter(input => input.value !== "")
          .map(input => `${input.dataset.backend}=${input.valueAsNumber}`).join(),
      }),
    };
  },

  drain(state, backend) {
    const isLast = !state.backends.some(other => other.state === "ready" && other.name !== backend);
    return {
      title: `Drain ${backend}`,
      fields: [isLast ? html("strong", {}, "No other backend is ready, so new calls will fail.")
                      : html("p", {}, "New calls will go to the other backends.")],
      parameters: () => ({ backend }),
    };
  },

  undrain(state, backend) {
    return {
      title: `Undrain ${backend}`,
      fields: [html("p", {}, "The backend will receive calls again while it is healthy.")],
      parameters: () => ({ backend }),
    };
  },
};

// Returns an error message, or null on success.
async function sendChange(action, parameters) {
  try {
    const response = await fetch(`control/${action}?${new URLSearchParams(parameters)}`,
      { method: "POST", signal: AbortSignal.timeout(CHANGE_TIMEOUT_MS) });
    return response.ok ? null : await response.text() || `HTTP status ${response.status}`;
  } catch (error) {
    return `The balancer did not respond (${error.message}). The change may have been applied.`;
  }
}

function openDialog(action, pool, { title, fields, parameters }) {
  render(byId("dialog-title"), title);
  render(byId("dialog-error"));
  byId("dialog-fields").replaceChildren(...fields);
  byId("dialog-form").onsubmit = async event => {
    event.preventDefault();
    byId("dialog-apply").disabled = true;
    const error = await sendChange(action, { pool, ...parameters() });
    byId("dialog-apply").disabled = false;
    if (error) render(byId("dialog-error"), error);
    else byId("dialog").close();
  };
  byId("dialog").showModal();
}

export function installControls(getState) {
  byId("dialog-cancel").addEventListener("click", () => byId("dialog").close());
  byId("panels").addEventListener("click", event => {
    const { action, backend } = event.target.dataset;
    if (action) openDialog(action, getState().pool, DIALOGS[action](getState(), backend));
  });
}
