import assert from 'node:assert/strict';
import { test } from 'node:test';
import { plainText, readFormatting } from '../formatting.js';

const links = (text) =>
  readFormatting(text)
    .filter((piece) => piece.href)
    .map((piece) => piece.text);

test('only http and https become links', () => {
  assert.deepEqual(links('see https://a.example/x and http://b.example'), ['https://a.example/x', 'http://b.example']);
  assert.deepEqual(links('javascript:alert(1) data:text/html,x ftp://a.example file:///etc'), []);
  assert.deepEqual(links('http://[broken http://'), []);
});

test('punctuation around a link is not part of it', () => {
  assert.deepEqual(links('(see https://a.example/b).'), ['https://a.example/b']);
  assert.deepEqual(links('https://en.example/wiki/Raft_(algorithm), and'), [
    'https://en.example/wiki/Raft_(algorithm)',
  ]);
  assert.deepEqual(links('<https://a.example> "https://b.example"'), ['https://a.example', 'https://b.example']);
});

test('a link ends where its author meant it to', () => {
  assert.deepEqual(links('logs (http://x/?q=a*), doc (http://x/a_)'), ['http://x/?q=a*', 'http://x/a_']);
  assert.deepEqual(links("http://x/?g=(from:'now') ['http://y','b']"), ["http://x/?g=(from:'now')", 'http://y']);
  assert.deepEqual(links('请看http://x/文档，然后重启'), ['http://x/文档']);
});

test('parsing keeps every character of the text', () => {
  for (const text of ['a <b>bold</b> & https://x.example/?a=1&b=2!', '', 'plain', 'https://x.example']) {
    assert.equal(
      readFormatting(text)
        .map((piece) => piece.text)
        .join(''),
      text,
    );
  }
});

test('styles are toggled; colours and control characters are removed', () => {
  assert.deepEqual(readFormatting('a\x02b\x1dc\x02d\x0fe'), [
    { text: 'a', styles: [] },
    { text: 'b', styles: ['bold'] },
    { text: 'c', styles: ['bold', 'italic'] },
    { text: 'd', styles: ['italic'] },
    { text: 'e', styles: [] },
  ]);
  assert.equal(plainText('\x0304,12red\x03 plain \x04ff00ffpink\x04 \x16x\x07\x00y'), 'red plain pink xy');
  assert.equal(plainText('\x03 12'), ' 12');
});

test('escape sequences of terminals are removed', () => {
  assert.equal(plainText('\x1b[1;31mERROR\x1b(B\x1b[m \x1b[38:5:1m\x1b[2Kdisk [31m'), 'ERROR disk [31m');
  assert.equal(plainText('\x1b]8;;https://a.example\x1b\\name\x1b]8;;\x07'), 'name');
});
