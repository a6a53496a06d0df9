// What tests of the console's forms need in its pages. An expression: it resolves once window.forms is ready.
(async () => {
  const api = await import(performance.getEntriesByType('resource').find((e) => e.name.endsWith('/api.js')).name);
  const settings = ['versioning', 'object-lock', 'encryption', 'lifecycle', 'notification', 'publicAccessBlock', 'cors', 'website', 'tagging', 'ownershipControls', 'acl', 'logging'];
  const leaves = (out, where, doc) => { for (const m of doc.matchAll(/<(\w+)(?: [^>]*)?>([^<]*)<\/\1>|<(\w+)\/>/g)) out.push(where + ' ' + (m[1] || m[3]) + '=' + (m[2] || '')); };
  const read = async (out, on, sub) => {
    const resp = await api.s3('GET', { ...on, ask: { [sub]: '' }, none: true });
    if (!resp) return;
    leaves(out, sub, await resp.text());
    const sizes = resp.headers.get('x-amz-transition-default-minimum-object-size');
    if (sizes) out.push(sub + ' sizes=' + sizes);
  };
  const listed = (out, where, value) => { for (const v of value || []) out.push(where + '=' + v); };
  window.forms = {
    put: (on, sub, body, headers) => api.s3('PUT', { ...on, ask: { [sub]: '' }, body, headers }).then(() => {}),
    // begin makes a bucket with object lock and an object that has everything an object can have.
    async begin(bucket, key) {
      await api.s3('PUT', { bucket, headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
      await api.s3('PUT', { bucket, key, body: 'text', headers: { 'Content-Type': 'text/plain', 'Content-Disposition': 'attachment; filename="a.txt"', 'Content-Encoding': 'identity', 'Content-Language': 'de',
        'x-amz-website-redirect-location': '/b', 'x-amz-meta-color': 'red', 'x-amz-tagging': 'a%3Db=c&team=x', 'x-amz-storage-class': 'STANDARD_IA', 'x-amz-server-side-encryption': 'aws:kms',
        'x-amz-object-lock-mode': 'GOVERNANCE', 'x-amz-object-lock-retain-until-date': '2096-01-01T10:20:30Z', 'x-amz-object-lock-legal-hold': 'ON' } });
      const at = 'object?' + api.query({ bucket, key });
      const { mark } = await (await api.call('GET', at)).json();
      await api.call('PUT', at, { body: JSON.stringify({ mark, headers: { 'Cache-Control': 'max-age=60', Expires: 'Thu, 01 Jan 2099 00:00:00 GMT' } }) });
    },
    iam: (action, params) => api.iam(action, params).then(() => {}),
    // state is everything that the forms could change, a line for each value.
    async state(bucket, key, user) {
      const out = [];
      for (const sub of settings) await read(out, { bucket }, sub);
      for (const sub of ['tagging', 'retention', 'legal-hold', 'acl']) await read(out, { bucket, key }, sub);
      const policy = await api.s3('GET', { bucket, ask: { policy: '' }, none: true });
      out.push('policy ' + (policy ? JSON.stringify(await policy.json()) : ''));
      const object = await (await api.call('GET', 'object?' + api.query({ bucket, key }))).json();
      for (const [name, value] of [...Object.entries(object.headers), ...Object.entries(object.metadata)]) out.push('object ' + name + '=' + value);
      for (const [name, value] of (await api.s3('HEAD', { bucket, key })).headers) if (/storage-class|encryption|object-lock|length/.test(name)) out.push('object ' + name + '=' + value);
      const alarms = await api.admin('GET', 'alarms');
      listed(out, 'alarms target', alarms.targets);
      out.push('alarms days=' + alarms.room_days);
      await api.lines('GET', 'limits', (l) => { for (const [name, value] of Object.entries(l.subject?.limits || {})) out.push('limits ' + name + '=' + value); });
      out.push('history days=' + (await api.admin('GET', 'bucket/history?bucket=' + bucket)).days);
      const u = await api.admin('GET', 'users/' + user);
      listed(out, 'user group', u.groups);
      listed(out, 'user policy', u.attached);
      listed(out, 'user own', Object.keys(u.policies || {}));
      listed(out, 'user statement', Object.values(u.policies || {}).flatMap((p) => JSON.parse(p).Statement.map((s) => s.Sid)));
      return out;
    },
    names: (form) => [...document.querySelector('form[data-form="' + form + '"]').elements].filter((c) => c.name).map((c) => c.name),
    set(form, name, value) {
      const c = document.querySelector('form[data-form="' + form + '"]').elements.namedItem(name);
      if (c.type === 'checkbox') c.checked = value === 'true'; else c.value = value;
      if (c.type !== 'checkbox' && c.value !== value) throw new Error(name + ' does not accept ' + value);
      c.dispatchEvent(new Event('input', { bubbles: true }));
    },
    // submit resolves with the error that the form shows, or with "". A form that shows the effect first is submitted again.
    async submit(form) {
      const f = document.querySelector('form[data-form="' + form + '"]');
      const go = f.querySelector('button[type=submit]');
      for (;;) {
        const label = go.textContent;
        f.requestSubmit();
        while (go.disabled) await new Promise((ok) => setTimeout(ok, 10));
        if (!f.isConnected || go.textContent === label) return f.querySelector('.problem').textContent;
      }
    },
  };
})()
