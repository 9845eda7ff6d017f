// Leaves out the buttons for which the user has no right. The server alone enforces rights.

import { createContext, type ComponentChildren } from "preact";
import { useContext } from "preact/hooks";

/** The kinds of change, as in `closed_actions` of permitted.py. */
export type ActionKind = "start" | "operate" | "repair" | "hold" | "send" | "answer" | "queue" | "administer";

/** It is empty until the profile has arrived, so that a form also works without a connection. */
export const ClosedActions = createContext<ActionKind[]>([]);

export function useIsPermitted(kind: ActionKind): boolean {
  return !useContext(ClosedActions).includes(kind);
}

export function IfPermitted({ to, children }: { to: ActionKind; children: ComponentChildren }) {
  return useIsPermitted(to) ? <>{children}</> : null;
}
