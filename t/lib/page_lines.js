// Tests src/door/page/lines.js with examples and with random texts. t/http/792_page_bytes.t runs it
// in the browser. It returns the cases that failed.

export default function check({ splitLines, compare, merge, toEditor, fromEditor }, seed) {
  const failures = [];
  const expect = (what, got, wanted) => {
    if (got !== wanted && failures.length < 10) failures.push(JSON.stringify([what, got, wanted]));
  };
  const random = (limit) => (seed = (seed * 48271) % 2147483647) % limit;

  for (const [original, typed, wanted] of [
    ['a\r\nb\r\n', 'a\nx\nb\n', 'a\r\nx\r\nb\r\n'],
    ['a\r\nb', 'a\nb\nc', 'a\r\nb\r\nc'],
    ['a\r\nb\nc\r', 'A\nB\nC\n', 'A\r\nB\nC\r'],
    ['a\r\nb\n', 'a1\nb1\nnew\n', 'a1\r\nb1\nnew\n'],
    ['a=1\r\nb=2\nc\n', 'a=3\nc\n', 'a=3\r\nc\n'],
    ['a\nb\r\nc\n', 'ab\nc\n', 'ab\r\nc\n'],
    ['a\r\nb\nc\n', 'b\nc\na\n', 'b\nc\na\r\n'],
    ['\ufeffa\r\n', 'x\na\n', '\ufeffx\r\na\r\n'],
    ['\ufeff\ufeffa', '\ufeffb', '\ufeff\ufeffb'],
    ['', 'a\n', 'a\n'],
  ]) {
    expect([original, typed], fromEditor(original, typed), wanted);
  }

  for (const [mine, theirs, wanted] of [
    ['A\nb\nc\n', 'a\nB\nc\n', 'A\nB\nc\n'],
    ['A\nb\nc\n', 'A\nb\n', 'A\nb\n'],
    ['a\nX\nc\n', 'a\nY\nc\n', null],
    ['a\nX\nc\n', 'a\nc\n', null],
    ['a\nb\nc\nX\n', 'a\nb\nc\nY\n', null],
    ['a\nb\nc\nX\n', 'a\nb\nc', null],
  ]) {
    expect([mine, theirs], merge('a\nb\nc\n', mine, theirs), wanted);
    expect([theirs, mine], merge('a\nb\nc\n', theirs, mine), wanted);
  }

  const randomText = (parts) =>
    Array.from({ length: random(14) }, () => parts[random(parts.length)]).join('');
  for (let round = 0; round < 3000; round++) {
    const original = randomText(['a', 'b', '\n', '\r\n', '\r', '\ufeff', '\u2028']);
    expect(['unedited', original], fromEditor(original, toEditor(original)), original);
    const [old, typed] = [randomText(['a', 'b', '\n', '\r\n']), randomText(['a', 'b', '\n'])];
    expect(['as typed', old, typed], toEditor(fromEditor(old, typed)), typed);
    const numbered = splitLines(old).map((line, i) => `${'cdefghijklmnop'[i]}${line}`);
    const edited = numbered.map((line) => line.replace(/^./, random(2) ? '$&' : '$&X')).join('');
    const longer = fromEditor(numbered.join(''), `${toEditor(edited)}z\nz\n`);
    expect(['edited and longer', numbered], longer.slice(0, edited.length), edited);
    const lines = splitLines(old);
    for (const { start, end, added } of compare(lines, splitLines(typed)).reverse()) {
      lines.splice(start, end - start, ...added);
    }
    expect(['hunks', old, typed], lines.join(''), typed);
  }

  // Edits far apart, and more of them than the comparison follows.
  for (const step of [9999, 7, 2]) {
    const lines = Array.from({ length: 10000 }, (_, i) => `${i}${['\n', '\r\n', '\r'][random(3)]}`);
    const edited = lines.map((line, i) => (i % step ? line : `x${line}`)).join('');
    expect(['every', step], fromEditor(lines.join(''), toEditor(edited)) === edited, true);
  }
  return failures;
}
