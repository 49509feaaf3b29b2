// The libraries in vendor/. index.html loads two of them as globals. `html` inserts every value as text, never as markup.

import { h } from "/vendor/preact.js";

export { useContext, useEffect, useLayoutEffect, useMemo, useRef, useState } from "/vendor/hooks.js";
export { createContext, render } from "/vendor/preact.js";
export const { uPlot } = window;
export const html = window.htm.bind(h);
