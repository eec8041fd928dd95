// The checks for new JavaScript files. Run them with tests/lint/new_files.py.
import js from '@eslint/js';
import globals from 'globals';

export default [
  js.configs.recommended,
  {languageOptions: {globals: globals.browser}},
  {files: ['examples/**', 'tests/**'], languageOptions: {globals: globals.node}},
];
