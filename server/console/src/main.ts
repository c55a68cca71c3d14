import "./styles/frame.css";
import "./styles/parts.css";

import { mount } from "svelte";

import App from "./App.svelte";

mount(App, { target: document.body });
