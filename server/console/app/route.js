// What pages share with the frame around them: their addresses, and the signed-in user.

export const me = {};

// go opens a page: go('b', 'photos', {p: '2026/'}).
export const link = (page, name, params) => '#/' + page + (name ? '/' + encodeURIComponent(name) : '') + (params && Object.keys(params).length ? '?' + new URLSearchParams(params) : '');
export const go = (...to) => { location.hash = link(...to); };
