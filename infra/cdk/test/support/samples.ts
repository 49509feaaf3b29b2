import { PARAMETERS, type Parameter, wordsOfBoolean } from '../../lib/parameters';

type Sample = string | number | boolean;

/**
 * Props with a value other than the default, for each range or choice that none of the cases sets.
 * The numbers all differ, so that a test fails if two parameters are swapped.
 */
export function samplesBesides(cases: object[]): Record<string, Sample> {
  const covered = new Set(cases.flatMap((props) => Object.keys(props)));
  const samples: Record<string, Sample> = {};
  for (const [name, parameter] of Object.entries(PARAMETERS)) {
    const prop = name.charAt(0).toLowerCase() + name.slice(1);
    if (covered.has(prop)) continue;
    const sample = otherChoice(parameter) ?? otherNumber(parameter, Object.values(samples));
    if (sample !== undefined) samples[prop] = sample;
  }
  return samples;
}

function otherChoice(parameter: Parameter): Sample | undefined {
  const choice = parameter.AllowedValues?.find((value) => value !== parameter.Default);
  const words = wordsOfBoolean(parameter);
  return words ? choice === words[1] : choice;
}

function otherNumber({ MinValue, MaxValue, Default }: Parameter, taken: Sample[]): number | undefined {
  if (MinValue === undefined) return undefined;
  for (let number = MaxValue ?? MinValue + 100; number >= MinValue; number--) {
    if (number !== Default && !taken.includes(number)) return number;
  }
  return undefined;
}
