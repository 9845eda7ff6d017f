// What the running tasks of a run report about their work, as it happens.

import { useEffect, useState } from "preact/hooks";
import { fetchProgress, refreshViews } from "./server";
import type { Run, TaskProgress } from "./shapes";

// More than the longest answer of a language model. Beyond it, the end of the text is what matters.
const TEXT_MAX = 1_000_000;
const RETRY_MS = 2000;
// A run may take hundreds of steps per second, and each change refreshes the page.
const CHANGE_PAUSE_MS = 250;

/** The progress of a step: all texts of its current attempt. */
interface StepProgress extends TaskProgress { key: string }

/** Returns the progress of the latest step of each thread. Waits for more while the tab is visible and the run has not ended. */
function useProgress(run: string, isOver: boolean): StepProgress[] {
  const [found, set] = useState<StepProgress[]>([]);
  useEffect(() => {
    if (isOver) return;
    const end = new AbortController();
    const follow = async () => {
      let position = "";
      while (!end.signal.aborted) {
        if (document.hidden) {
          // Browsers open only six connections, so hidden tabs must not occupy any.
          await new Promise((visible) => document.addEventListener("visibilitychange", visible, { once: true }));
          continue;
        }
        try {
          const news = await fetchProgress(run, position, end.signal);
          const keepsOld = position !== "" && !news.hasStartedOver;
          if (news.progress.length || !keepsOld) set((old) => news.progress.reduce(add, keepsOld ? old : []));
          if (news.hasChanged && position) refreshViews();
          position = news.position;
          if (news.hasChanged) await new Promise((later) => setTimeout(later, CHANGE_PAUSE_MS));
        } catch (error) {
          if ((error as { reason?: string }).reason === "UNIMPLEMENTED") return;
          await new Promise((later) => setTimeout(later, RETRY_MS));
        }
      }
    };
    void follow();
    return () => end.abort();
  }, [run, isOver]);
  return found;
}

function add(steps: StepProgress[], next: TaskProgress): StepProgress[] {
  const key = `${next.thread}-${next.position}`;
  const before = steps.find((step) => step.key === key);
  const isSameAttempt = before?.attempt === next.attempt;
  const text = ((isSameAttempt ? before!.text : "") + next.text).slice(-TEXT_MAX);
  const fraction = next.fraction ?? (isSameAttempt ? before!.fraction : null);
  return [...steps.filter((step) => step.thread !== next.thread || step.position > next.position), { ...next, key, text, fraction }];
}

/** Shows the progress of the tasks that are running now. */
export function Progress({ run }: { run: Run }) {
  const found = useProgress(run.id, run.ended !== null);
  // The data of the run may be older than the progress, so a later step than all of them counts as running.
  const isRunning = ({ thread, position }: StepProgress) => {
    const last = run.threads.find(({ number }) => number === thread)?.steps.at(-1);
    return run.ended === null && last !== undefined && (position > last.position || (position === last.position && last.ended === null));
  };
  return (
    <>
      {found.filter(isRunning).sort((one, other) => one.key.localeCompare(other.key)).map(({ key, task, text, fraction }) => (
        <section key={key} class="live" aria-label={`Progress of ${task}`}>
          <h2><bdi>{task}</bdi>{fraction !== null && ` ${Math.round(100 * fraction)} %`}</h2>
          {fraction !== null && <progress value={fraction} aria-label={task} />}
          {text && <pre tabIndex={0} ref={(element) => element?.scrollTo(0, element.scrollHeight)}><bdi>{text}</bdi></pre>}
        </section>
      ))}
    </>
  );
}
