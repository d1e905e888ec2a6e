// Draws a dashboard's panels with Grafana's components, from series that have been fetched.
import { applyFieldOverrides, createDataFrame, createTheme, dateTime, FieldConfigOptionsRegistry, getDisplayValueAlignmentFactors, getFieldDisplayValues, ThemeContext } from "@grafana/data";
import { BarGauge, BigValue, GlobalStyles, PanelChrome, TimeSeries } from "@grafana/ui";
import { createRoot } from "react-dom/client";

// Grafana's grid.
const COLUMNS = 24;
const ROW_HEIGHT = 38;
const MARGIN = 8;
// What its time series panel assumes unless a dashboard says otherwise.
const GRAPH = { drawStyle: "line", lineInterpolation: "linear", lineWidth: 1, fillOpacity: 0, gradientMode: "none" };

const theme = createTheme({ colors: { mode: "dark" } });
const common = { theme, timeZone: "utc", replaceVariables: (text) => text };

/** Grafana's registry of options is in its server, so this applies the defaults and the overrides by name itself. */
function configOf({ type, fieldConfig: { defaults, overrides } }, name) {
  const color = { mode: type === "stat" ? "thresholds" : "palette-classic" };
  const config = structuredClone({ color, ...defaults, custom: { ...GRAPH, ...defaults.custom }, displayNameFromDS: name });
  for (const step of config.thresholds?.steps ?? []) step.value ??= -Infinity;
  for (const { matcher, properties } of overrides) {
    if (matcher.id !== "byName") throw new Error(`cannot apply the matcher ${matcher.id}`);
    for (const { id, value } of matcher.options === name ? properties : []) (id.startsWith("custom.") ? config.custom : config)[id.replace("custom.", "")] = value;
  }
  return config;
}

function framesOf(panel, stepMs) {
  const data = panel.series.map(({ name, values }) =>
    createDataFrame({
      fields: [
        { name: "Time", type: "time", config: { interval: stepMs }, values: values.map(([time]) => time * 1_000) },
        { name: "Value", type: "number", config: configOf(panel, name), values: values.map(([, value]) => (Number.isFinite(Number(value)) ? Number(value) : null)) },
      ],
    }),
  );
  return applyFieldOverrides({ ...common, data, fieldConfig: { defaults: {}, overrides: [] }, fieldConfigRegistry: new FieldConfigOptionsRegistry() });
}

function Stat({ panel: { options, fieldConfig }, frames, width, height }) {
  const values = getFieldDisplayValues({ ...common, data: frames, fieldConfig, reduceOptions: options.reduceOptions });
  const textMode = options.textMode ?? (values.length > 1 ? "value_and_name" : "value");
  const isStacked = options.orientation === "horizontal";
  const size = isStacked ? { width, height: height / values.length } : { width: width / values.length, height };
  const tile = ({ display }) => (
    <BigValue key={display.title} {...{ theme, textMode, ...size }} text={options.text} value={display} count={values.length} colorMode={options.colorMode} graphMode="none" justifyMode="auto" />
  );
  return <div style={{ display: "flex", flexDirection: isStacked ? "column" : "row" }}>{values.map(tile)}</div>;
}

function Bars({ panel: { options, fieldConfig }, frames, width, height }) {
  const values = getFieldDisplayValues({ ...common, data: frames, fieldConfig, reduceOptions: options.reduceOptions });
  const { orientation, displayMode, showUnfilled, valueMode } = options;
  const shared = { theme, width, orientation, displayMode, showUnfilled, valueDisplayMode: valueMode, alignmentFactors: getDisplayValueAlignmentFactors(values) };
  const bar = ({ display, field, view, colIndex }) => (
    <BarGauge key={display.title} {...shared} height={height / values.length - MARGIN} value={display} field={field} display={view.getFieldDisplayProcessor(colIndex)} />
  );
  return <div style={{ display: "grid", gap: MARGIN }}>{values.map(bar)}</div>;
}

function Panel({ panel, timeRange, stepMs }) {
  const column = (innerWidth - MARGIN) / COLUMNS;
  const { x, y, w, h } = panel.gridPos;
  const style = { position: "absolute", left: MARGIN + x * column, top: MARGIN + y * ROW_HEIGHT };
  if (panel.type === "row") return <h5 style={{ ...style, padding: 6 }}>{panel.title}</h5>;
  const frames = framesOf(panel, stepMs);
  function contents(width, height) {
    if (frames.length === 0) return <p style={{ textAlign: "center", lineHeight: `${height}px` }}>{panel.fieldConfig.defaults.noValue ?? "No data"}</p>;
    if (panel.type === "stat") return <Stat {...{ panel, frames, width, height }} />;
    if (panel.type === "bargauge") return <Bars {...{ panel, frames, width, height }} />;
    return <TimeSeries {...{ frames, width, height, timeRange }} timeZone="utc" legend={{ showLegend: true, calcs: [], ...panel.options.legend }} />;
  }
  return (
    <div style={style} data-title={panel.title}>
      <PanelChrome title={panel.title} width={w * column - MARGIN} height={h * ROW_HEIGHT - MARGIN}>
        {contents}
      </PanelChrome>
    </div>
  );
}

globalThis.draw = ({ panels, from, to, step }) => {
  const raw = { from: dateTime(from * 1_000), to: dateTime(to * 1_000) };
  const height = Math.max(...panels.map(({ gridPos: { y, h } }) => y + h)) * ROW_HEIGHT + MARGIN;
  createRoot(document.querySelector("main")).render(
    <ThemeContext.Provider value={theme}>
      <GlobalStyles />
      {panels.map((panel) => (
        <Panel key={panel.id} panel={panel} timeRange={{ ...raw, raw }} stepMs={step * 1_000} />
      ))}
    </ThemeContext.Provider>,
  );
  return height;
};
