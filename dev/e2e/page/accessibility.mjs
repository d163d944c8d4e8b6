// Checks the accessibility of a page: the names of its controls as the browser computes them, ARIA
// references and ids.

const NAMED_ROLES = new Set([
  'button',
  'checkbox',
  'combobox',
  'dialog',
  'DisclosureTriangle',
  'image',
  'img',
  'link',
  'listbox',
  'log',
  'option',
  'radio',
  'searchbox',
  'textbox',
]);

/** Returns `{ names, faults }`: the names of all visible controls, and descriptions of the faults. */
export async function inspect(page) {
  const reachableBefore = await page.ask(reachableControls);
  const { nodes } = await page.call('Accessibility.getFullAXTree');
  const controls = nodes
    .filter(({ ignored, role }) => !ignored && NAMED_ROLES.has(role.value))
    .map(({ role, name, backendDOMNodeId }) => ({
      role: role.value,
      name: name?.value.trim() ?? '',
      backendDOMNodeId,
    }));
  const faults = await page.ask(brokenMarkup);
  for (const { role, backendDOMNodeId } of controls.filter(({ name }) => name === '')) {
    const { outerHTML } = await page.call('DOM.getOuterHTML', { backendNodeId: backendDOMNodeId });
    faults.push(`a ${role} has no name: ${outerHTML.slice(0, 200)}`);
  }
  // The filter above misses a control that has no role in the accessibility tree: compare the
  // counts.
  const seen = controls.length;
  // Controls can appear meanwhile, because members and history are loaded on demand.
  const reachable = Math.min(reachableBefore, await page.ask(reachableControls));
  if (seen < reachable) faults.push(`${reachable} controls are visible, only ${seen} are in the accessibility tree`);
  return { names: controls.map(({ name }) => name), faults };
}

/** Runs in the page: the number of controls that a user can reach. */
function reachableControls() {
  // If one dialog covers another, the upper one has the focus.
  const open = document.activeElement.closest('dialog[open]') ?? document.querySelector('dialog[open]') ?? document;
  return [...open.querySelectorAll('button, input, select, textarea, summary, a[href]')].filter(
    (element) =>
      element.checkVisibility({ visibilityProperty: true, contentVisibilityAuto: true }) && !element.closest('[inert]'),
  ).length;
}

/** Runs in the page: describes ids, references and attributes that break assistive technology. */
function brokenMarkup() {
  const faults = [];
  const tell = (element, what) => faults.push(`${what}: ${element.outerHTML.slice(0, 200)}`);
  const ids = new Set();
  for (const element of document.querySelectorAll('[id]')) {
    if (ids.has(element.id)) tell(element, 'duplicate id');
    ids.add(element.id);
  }
  for (const attribute of ['for', 'aria-labelledby', 'aria-describedby', 'aria-controls', 'aria-activedescendant']) {
    for (const element of document.querySelectorAll(`[${attribute}]`)) {
      const missing = element
        .getAttribute(attribute)
        .split(/\s+/)
        .filter((id) => !ids.has(id));
      if (missing.length > 0) tell(element, `${attribute} refers to a missing id`);
    }
  }
  for (const element of document.querySelectorAll('[aria-hidden="true"]')) {
    const focusable = 'button, input, select, textarea, a[href], [tabindex]';
    if (element.matches(focusable) || element.querySelector(focusable)) tell(element, 'aria-hidden but focusable');
  }
  for (const element of document.querySelectorAll('[tabindex]')) {
    if (element.tabIndex > 0) tell(element, 'positive tabindex changes the order of the Tab key');
  }
  for (const image of document.querySelectorAll('img:not([alt])')) tell(image, 'image without alt');
  if (!document.documentElement.lang) faults.push('the page does not declare its language');
  if (!document.title.trim()) faults.push('the page has no title');
  return faults;
}
