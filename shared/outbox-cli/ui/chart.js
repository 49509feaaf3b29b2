// One series over time, as bars. The caption gives the same result in words.

import { html, uPlot, useEffect, useRef } from "./libraries.js";

const HEIGHT = 120;

/** @param {{title: string, summary: string, tone: string, data: import("uplot").AlignedData, format: (n: number) => string}} props */
export function Chart({ title, summary, tone, data, format }) {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  const plot = useRef(/** @type {import("uplot") | null} */ (null));
  useEffect(() => {
    const element = /** @type {HTMLElement} */ (box.current);
    /** @param {string} name */
    const colour = (name) => () => getComputedStyle(element).getPropertyValue(`--${name}`);
    const size = () => ({ width: element.clientWidth, height: HEIGHT });
    const axis = { stroke: colour("muted"), ticks: { show: false } };
    const ticks = [
      [86_400, "{MMM} {D}"],
      [1, "{HH}:{mm}"],
    ];
    /** @type {import("uplot").Options} */
    const options = {
      ...size(),
      tzDate: (seconds) => uPlot.tzDate(new Date(seconds * 1000), "Etc/UTC"),
      cursor: { y: false, drag: { x: false } },
      legend: { markers: { show: false } },
      scales: {
        x: { range: (_, min, max) => [min - (max - min) / 60, max + (max - min) / 60] },
        y: { range: (_, _min, max) => [0, Math.max(4, max * 1.1)] },
      },
      axes: [
        { ...axis, size: 24, grid: { show: false }, values: ticks },
        { ...axis, size: 64, grid: { stroke: colour("line"), width: 1 }, values: (_, values) => values.map((n) => format(n)) },
      ],
      series: [
        { label: "UTC", value: "{MMM} {D} {HH}:{mm}" },
        {
          label: title,
          fill: colour(tone),
          width: 0,
          paths: uPlot.paths.bars?.({ size: [0.8] }),
          points: { show: false },
          value: (_, n) => (n === null ? "–" : format(n)),
        },
      ],
    };
    plot.current = new uPlot(options, data, element);
    const sizes = new ResizeObserver(() => plot.current?.setSize(size()));
    sizes.observe(element);
    // A canvas keeps its colours when the scheme changes.
    const scheme = matchMedia("(prefers-color-scheme: dark)");
    const redraw = () => plot.current?.redraw();
    scheme.addEventListener("change", redraw);
    return () => {
      scheme.removeEventListener("change", redraw);
      sizes.disconnect();
      plot.current?.destroy();
    };
  }, []);
  useEffect(() => plot.current?.setData(data), [data]);
  return html`<figure class="box"><figcaption>${title} <b>${summary}</b></figcaption><div ref=${box} aria-hidden="true" /></figure>`;
}
