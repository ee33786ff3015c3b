// The page of `weft demo --web`. It reads and writes its list through the gateway of its own site.

// The library is imported only once the gateway is known, so this marks the file as a module.
export {};

const TABLE = "shop.todo";
const LIST = 7;

/** @param {string} selector @param {ParentNode} within @returns {any} */
const find = (selector, within = document) => within.querySelector(selector);

const session = await (await fetch("session")).json();
/** @type {typeof import("../../../clients/js/weft.js")} */
const { connect } = await import(`${session.gateway}/weft.js`);
const db = connect(`${session.gateway}/v1/apps/shop`, { token: session.token, onError: showError });

document.title = `Site ${session.site} · Weft demo`;
document.body.dataset.site = session.site;
find("#site").textContent = find("#this-site").textContent = session.site;
find("#other-site").textContent = session.other.site;
Object.assign(find("#other-page"), { href: session.other.url, textContent: `Open site ${session.other.site}.` });

/** @param {Error} error */
function showError(error) {
  Object.assign(find("#error"), { hidden: false, textContent: `That did not work: ${error.message}.` });
}

/** @param {Promise<unknown>} write */
function attempt(write) {
  find("#error").hidden = true;
  write.catch(showError);
}

/** @param {string} id */
function createItem(id) {
  const item = find("#item").content.firstElementChild.cloneNode(true);
  const [done, title] = [find(".done", item), find(".title", item)];
  item.dataset.id = id;
  done.onchange = () => attempt(db.write((tx) => tx.update(TABLE, { id }, { done: done.checked })));
  title.onchange = () => attempt(db.write((tx) => tx.update(TABLE, { id }, { title: title.value })));
  title.oninput = () => (item.dataset.typing = "true");
  title.onblur = () => {
    delete item.dataset.typing;
    draw(todos.rows);
  };
  title.onkeydown = (/** @type {KeyboardEvent} */ event) => {
    if (event.key !== "Enter" || event.isComposing) return;
    event.preventDefault();
    title.blur();
  };
  find(".like", item).onclick = () => attempt(db.change(TABLE, { id }, (row) => ({ likes: row.likes + 1 })));
  find(".delete", item).onclick = () => attempt(db.write((tx) => tx.delete(TABLE, { id })));
  return item;
}

/** Updates the elements in place, so that a title that is being typed keeps its focus. @param {Record<string, any>[]} rows */
function draw(rows) {
  const list = find("#items");
  const items = new Map([...list.children].map((item) => [item.dataset.id, item]));
  for (const [id, item] of items) if (!rows.some((row) => row.id === id)) item.remove();
  for (const [index, row] of rows.entries()) {
    const item = items.get(row.id) ?? createItem(row.id);
    if (list.children[index] !== item) list.insertBefore(item, list.children[index] ?? null);
    find(".done", item).checked = row.done;
    find(".likes", item).textContent = row.likes;
    if (!item.dataset.typing) find(".title", item).value = row.title;
  }
  find("#empty").hidden = rows.length > 0;
}

const todos = db.shape(TABLE, { list_id: LIST });
todos.subscribe(draw);

find("#add").onsubmit = (/** @type {SubmitEvent} */ event) => {
  event.preventDefault();
  // The key starts with the time, so that new items come last. The rest keeps the sites' keys apart.
  const id = `${Date.now().toString(36)}-${crypto.randomUUID().slice(0, 13)}`;
  const title = find("#new-title").value;
  attempt(db.write((tx) => tx.insert(TABLE, { id, list_id: LIST, title, done: false, likes: 0 })));
  find("#add").reset();
};

db.onStatus(({ online, pending }) => {
  const waiting = pending === 1 ? "1 change waits" : `${pending} changes wait`;
  find("#status").textContent = online
    ? pending > 0
      ? "Saving"
      : "Saved"
    : pending > 0
      ? `Offline, ${waiting}`
      : "Offline";
  find("#status").classList.toggle("offline", !online);
});

/** Asks the demo for the state of the link, or changes it. @param {RequestInit} [change] */
async function showLink(change) {
  const isCut = await fetch("link", change).then(
    (response) => response.json(),
    () => undefined,
  );
  const text =
    isCut === undefined
      ? "The demo has stopped."
      : isCut
        ? "The link is cut. Both sites still accept changes."
        : "The link is up. Changes reach the other site.";
  if (find("#link-state").textContent !== text) find("#link-state").textContent = text;
  find("#link").classList.toggle("cut", isCut !== false);
  Object.assign(find("#switch"), {
    disabled: isCut === undefined,
    textContent: isCut ? "Heal the link" : "Cut the link",
  });
}

find("#switch").onclick = () => {
  const body = JSON.stringify(!find("#link").classList.contains("cut"));
  showLink({ method: "PUT", headers: { "content-type": "application/json" }, body });
};
showLink();
setInterval(showLink, 500);
