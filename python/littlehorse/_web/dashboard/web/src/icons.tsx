// The icons of all pages: strokes on a grid of 16 units, in the colour of the text. They only accompany words.

const RING = "M8 1.75a6.25 6.25 0 1 0 0 12.5a6.25 6.25 0 0 0 0-12.5";
const PATHS = {
  now: "M1.5 8.5h3l2-5.5 3 10 2-4.5h3",
  runs: "M6 3.5h8M6 8h8M6 12.5h8M2.25 3.5h.5M2.25 8h.5M2.25 12.5h.5",
  tasks: "M2 9.5l1.75-6.5h8.5L14 9.5V13H2zM2 9.5h3.5l1 1.5h3l1-1.5H14",
  servers: "M2.25 2.5h11.5v4.25H2.25zM2.25 9.25h11.5v4.25H2.25zM4.75 4.6h.2M4.75 11.4h.2",
  events: "M9 1.5L3 9.25h4.5L7 14.5l6-7.75H8.5z",
  metrics: "M2 2v12h12M5.5 11V8M9 11V4M12.5 11V6.5",
  workflows: "M5.75 1.75h4.5v3.5h-4.5zM1.75 10.75h4.5v3.5h-4.5zM9.75 10.75h4.5v3.5h-4.5zM8 5.25V8M4 10.75V8h8v2.75",
  definitions: "M3.25 1.75h6l3.5 3.5v9h-9.5zM9 2v3.5h3.5M5.75 8.5h4.5M5.75 11.25h4.5",
  access: "M3 7h10v7H3zM5.25 7V4.75a2.75 2.75 0 0 1 5.5 0V7M8 9.75v1.5",
  cases: "M2 5h12v8.5H2zM5.5 5V2.5h5V5M2 9h12",
  signatures: "M2.5 13.5l.75-3.25 7.5-7.5 2.5 2.5-7.5 7.5zM9 13.5h5",
  inbox: "M8 2a2.75 2.75 0 1 0 0 5.5A2.75 2.75 0 0 0 8 2M2.75 14c.25-2.75 2.25-4.25 5.25-4.25s5 1.5 5.25 4.25",
  search: "M7 2.25a4.75 4.75 0 1 0 0 9.5a4.75 4.75 0 0 0 0-9.5M10.5 10.5L14 14",
  bell: "M2.5 11.75h11L12 9.5V6a4 4 0 0 0-8 0v3.5zM6.75 14.25h2.5",
  download: "M8 2v8M4.75 7L8 10.25L11.25 7M2.5 13.75h11",
  bookmark: "M4 2h8v12l-4-3l-4 3z",
  keyboard: "M1.5 4h13v8.5h-13zM4.25 6.75h.1M6.75 6.75h.1M9.25 6.75h.1M11.75 6.75h.1M5.25 9.75h5.5",
  menu: "M2.5 4h11M2.5 8h11M2.5 12h11",
  right: "M6 3.5L10.5 8L6 12.5",
  left: "M10 3.5L5.5 8L10 12.5",
  plus: "M8 3v10M3 8h10",
  minus: "M3 8h10",
  loop: "M13.25 8a5.25 5.25 0 1 1-1.75-3.9M12 1.5v3H9",
  parallel: "M2.5 2.5v11M2.5 4h11M2.5 8h7M2.5 12h9",
  function: "M5.5 2.5C4 4 3.25 5.75 3.25 8S4 12 5.5 13.5M10.5 2.5C12 4 12.75 5.75 12.75 8S12 12 10.5 13.5",
  calendar: "M2.25 3.5h11.5v10.25H2.25zM2.25 6.75h11.5M5.25 2v2.75M10.75 2v2.75",
  page: "M6 3.5h6.5V10M12.5 3.5l-9 9",
  child: "M4 2.5v7h8.5M9.75 6.5l3 3l-3 3",
  good: `${RING}M5.25 8.25l2 2l3.5-4.25`,
  bad: `${RING}M5.75 5.75l4.5 4.5M10.25 5.75l-4.5 4.5`,
  wait: `${RING}M8 4.75V8.5M8 11.1v.1`,
  busy: `${RING}M8 4.5V8l2.25 1.5`,
  none: `${RING}M5.5 8h5`,
  paused: `${RING}M6.5 5.75v4.5M9.5 5.75v4.5`,
};

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return <svg class="icon" viewBox="0 0 16 16" aria-hidden="true"><path d={PATHS[name]} /></svg>;
}

/** The mark and the name of the product. */
export function Brand() {
  return <span class="brand">LittleHorse <span>Engine</span></span>;
}
