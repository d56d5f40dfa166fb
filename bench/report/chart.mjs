import { requireFrom } from '../../scripts/packages.mjs'
import { formatValue } from './format.mjs'

const PANEL = { width: 450, height: 205 }
const BAR_PITCH = 17
const COLORS = { text: '#24292f', holdfast: '#2f6fde', peer: '#afb8c1' }

/**
 * Draws one panel of bars per comparison, on linear axes that start at zero.
 * @param {import('./comparison.mjs').Comparison[]} comparisons
 * @returns {Promise<string>} An SVG document.
 */
export async function renderChart(comparisons) {
  const { init } = await requireFrom('bench', 'echarts')
  const height = Math.ceil(comparisons.length / 2) * PANEL.height
  const chart = init(null, null, { renderer: 'svg', ssr: true, width: 2 * PANEL.width, height })
  const panels = comparisons.map(panel)
  chart.setOption({
    animation: false,
    backgroundColor: '#ffffff',
    textStyle: { fontFamily: 'sans-serif' },
    ...Object.fromEntries(
      Object.keys(panels[0]).map((key) => [key, panels.map((each) => each[key])]),
    ),
  })
  // The styles are hover effects, which an image does not have.
  const svg = chart.renderToSVGString().replace(/<style[\s\S]*?<\/style>\s*/, '')
  chart.dispose()
  return `${svg}\n`
}

/**
 * @param {import('./comparison.mjs').Comparison} comparison
 * @param {number} index
 */
function panel({ label, better, ranking, holdfast }, index) {
  const left = (index % 2) * PANEL.width
  const top = Math.floor(index / 2) * PANEL.height
  const color = COLORS.text
  return {
    title: {
      text: label,
      subtext: `${better} is better`,
      left: left + 10,
      top: top + 6,
      itemGap: 4,
      textStyle: { fontSize: 14, color },
    },
    grid: {
      left: left + 195,
      top: top + 46,
      width: 195,
      height: ranking.length * BAR_PITCH,
      outerBoundsMode: 'none',
    },
    xAxis: { gridIndex: index, show: false, min: 0, max: 'dataMax' },
    yAxis: {
      gridIndex: index,
      type: 'category',
      inverse: true,
      axisTick: { show: false },
      axisLabel: { color, interval: 0 },
      data: ranking.map((score) => ({
        value: score.name,
        textStyle: score === holdfast ? { color: COLORS.holdfast, fontWeight: 'bold' } : {},
      })),
    },
    series: {
      type: 'bar',
      xAxisIndex: index,
      yAxisIndex: index,
      barWidth: 12,
      label: { show: true, position: 'right', color, formatter: ({ value }) => formatValue(value) },
      data: ranking.map((score) => ({
        value: score.value,
        itemStyle: { color: score === holdfast ? COLORS.holdfast : COLORS.peer },
      })),
    },
  }
}
