// Keeps links from leading to pages that their reader may not open.

import { options } from "preact";

let closedPages: string[] = [];

/** Sets the pages that the user may not open. It applies to everything that is drawn afterwards. */
export function closePages(pages: string[]): void {
  closedPages = pages;
}

/** From now on, a link to a closed page is drawn as its text, and one that looks like a button is hidden. */
export function guardLinks(): void {
  const next = options.vnode;
  options.vnode = (vnode) => {
    const props = vnode.props as { href?: string | undefined; class?: string; hidden?: boolean };
    const page = vnode.type === "a" && /^#\/([\w-]+)/.exec(props.href ?? "")?.[1];
    if (page && closedPages.includes(page)) {
      props.href = undefined;
      props.hidden = /\bbutton\b/.test(props.class ?? "");
    }
    next?.(vnode);
  };
}
