export const median = (values) => values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)];

const rounded = (value) => (value < 100 ? Math.round(value * 10) / 10 : Math.round(value));

/** "12 (9 to 30)": the median, the lowest and the highest. */
export const spread = (values) =>
  `${rounded(median(values))} (${rounded(Math.min(...values))} to ${rounded(Math.max(...values))})`;
