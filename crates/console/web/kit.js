// Everything that a screen is built from, so that a screen needs one import.
export { useEffect, useId, useLayoutEffect, useMemo, useRef, useState } from './vendor/preact-hooks.js';
export { ApiError, get, post, refresh, session, stream, useApi } from './lib/api.js';
export * from './lib/format.js';
export { classes, html, visible } from './lib/html.js';
export { useDenied } from './lib/permissions.js';
export * from './lib/route.js';
export { parseTime, zoneName } from './lib/time_zone.js';
export { ActionButton, ActionDialog, Changes } from './components/action.js';
export * from './components/chart.js';
export { Dialog, closeDialog, openDialog, toast } from './components/dialog.js';
export { Button, Checkbox, SearchField, Segmented, Select, TextArea, TextField, useForm } from './components/form.js';
export * from './components/history.js';
export * from './components/icon.js';
export { Card, Facts, Meter, PageHeader, Stat, Tabs, setTitle } from './components/layout.js';
export { Empty, ErrorNotice, ErrorState, Loaded, Loading, Notice, Problems } from './components/states.js';
export { PagedTable, Table } from './components/table.js';
export * from './components/text.js';
