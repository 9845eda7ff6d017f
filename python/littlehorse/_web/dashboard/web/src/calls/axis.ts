// The time axis of the tree of calls. It shortens the long waits that the server has found, so that the work stays visible.

import type { Period } from "./shapes";

// The percentage of the axis that all long waits get together.
const WAITS_PERCENT = 25;

export interface Axis {
  now: number;
  waits: Period[];
  /** Returns where a period is drawn. */
  place: (period: Period) => { left: string; width: string };
}

export function axisOf(run: Period, waits: Period[], now: number): Axis {
  const endOf = ({ started, ended }: Period) => Math.max(ended ?? now, started);
  const lengthOf = (period: Period) => Math.max(1, endOf(period) - period.started);
  const rest = Math.max(1, waits.reduce((ms, wait) => ms - lengthOf(wait), lengthOf(run)));
  const restPercent = waits.length ? 100 - WAITS_PERCENT : 100;
  const position = (time: number) => {
    let ordinaryMs = time - run.started;
    let percent = 0;
    for (const wait of waits) {
      const waited = Math.max(0, Math.min(time, endOf(wait)) - wait.started);
      ordinaryMs -= waited;
      percent += (WAITS_PERCENT / waits.length) * (waited / lengthOf(wait));
    }
    return Math.max(0, Math.min(100, percent + (restPercent * ordinaryMs) / rest));
  };
  const place = (period: Period) => {
    const left = position(period.started);
    return { left: `${left}%`, width: `${position(endOf(period)) - left}%` };
  };
  return { now, waits, place };
}
