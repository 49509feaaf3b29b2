// The libraries in vendor/, which index.html loads as globals. `html` inserts every value as text, never as markup.

export const { createContext, render } = window.preact;
export const { useContext, useEffect, useLayoutEffect, useMemo, useRef, useState } = window.preactHooks;
export const { uPlot } = window;
export const html = window.htm.bind(window.preact.h);
